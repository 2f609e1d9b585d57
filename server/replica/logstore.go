package replica

// LogStore returns the kind of the log store, LogStoreWAL or LogStoreBolt.
func (r *Replica) LogStore() string {
	if r.disk.wal != nil {
		return LogStoreWAL
	}
	return LogStoreBolt
}
