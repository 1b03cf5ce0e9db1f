package vfs

import "path"

// Lose simulates a failed writeback in Linux, for use in a Plan that fails a Datasync. The file's unsynced pages are
// marked clean without being written, so no later sync writes them. ReadAt still sees them in the page cache, but
// ReadDirect does not, and they do not survive a power cut. A page that is modified again is written in full.
func (m *Mem) Lose(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("lose", path.Clean(name))
	if err != nil {
		return err
	}
	if n.lost == nil {
		n.lost = map[int]bool{}
	}
	for i := range n.dirty {
		n.lost[i], n.owned[i] = true, false
	}
	clear(n.dirty)
	return nil
}

// cached returns page i as it is in the page cache.
func (n *memInode) cached(i int) *memPage { return page(n.pages, i) }

// stored returns page i as a direct read sees it. A direct read first writes back dirty pages, except for the pages
// that Mem.Lose has marked as clean.
func (n *memInode) stored(i int) *memPage {
	if n.lost[i] {
		return page(n.syncedPages, i)
	}
	return page(n.pages, i)
}
