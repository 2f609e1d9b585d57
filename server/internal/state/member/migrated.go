package member

// Migrated returns the highest session number of the release from which the cluster was migrated
// (deploy/tools/migrate), 0 if it was not.
func (r *Registry) Migrated() uint64 { return r.migrated }

// RestoreMigrated is Restore for that number.
func (r *Registry) RestoreMigrated(lastSession uint64) { r.migrated = lastSession }

// isMigrated reports whether the present incarnation of a node logged in before the migration. That release
// recorded no hardware, and took another boot ID alone as proof of a reboot.
func (r *Registry) isMigrated(node string) bool {
	return r.FirstSession(node, func(s *Session) bool { return s.Number <= r.migrated }) != nil
}
