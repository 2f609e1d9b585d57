package master

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master/logloss"
	"lock_gulmd/server/internal/state"
)

// LogPosition returns the end of the log that a state has applied.
func LogPosition(s *state.State) *gulmv1.LogPosition {
	return &gulmv1.LogPosition{Log: logloss.LogOf(s), Term: s.Term(), Index: s.Index()}
}
