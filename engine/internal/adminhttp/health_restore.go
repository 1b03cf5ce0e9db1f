package adminhttp

import "dyno/engine/metadata"

// checkRestores reports the topics that a restore has created and not opened yet. The cluster cannot tell whether the
// restore is still running, and clients are refused in either case.
func (a *assessment) checkRestores() {
	for _, t := range a.image.Topics() {
		if source := t.Configs[metadata.RestoreKey]; source != "" {
			a.add(restoreUnfinished, "Topic %s is closed to clients until the restore of backup %s is complete.",
				t.Name, displayName(metadata.RestoredBackup(source)))
		}
	}
}
