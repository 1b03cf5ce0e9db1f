package machine

import "dyno/wal/vfs"

func availableBytes(dir string) (int64, error) { return vfs.OS().Free(dir) }
