package localcluster

import (
	"cmp"
	"os"
)

// LogStore returns the log store of the lock servers unless Config.ServerArgs names one. They inherit GULM_LOG_STORE, so
// that variable runs a test with the other store.
func LogStore() string { return cmp.Or(os.Getenv("GULM_LOG_STORE"), "wal") }
