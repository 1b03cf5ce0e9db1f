package metadata

import "strings"

// The value of RestoreKey is "BACKUP into CLUSTER/TOPIC". It names its topic because tools such as MirrorMaker create
// topics with the configs of another topic, and no restore would ever open such a copy. An older dyno writes only the
// name of the backup.
const restoreInto = " into "

// RestoreSource returns the value of RestoreKey for a topic of a cluster.
func RestoreSource(backup, cluster, topic string) string {
	return backup + restoreInto + cluster + "/" + topic
}

// RestoredBackup returns the name of the backup in a value of RestoreKey.
func RestoredBackup(source string) string {
	backup, _, _ := strings.Cut(source, restoreInto)
	return backup
}

// IsCopiedRestoreSource reports whether a value of RestoreKey names another topic than the given topic.
func IsCopiedRestoreSource(source, cluster, topic string) bool {
	backup := RestoredBackup(source)
	return source != backup && source != RestoreSource(backup, cluster, topic)
}
