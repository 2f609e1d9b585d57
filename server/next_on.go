//go:build nextlevel

package server

import (
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

// WriteUnchecked writes a command past the master's check of its level: the fault that tests of
// upgrades must find.
func (s *Server) WriteUnchecked(c state.Command) error {
	_, err := s.replica.Propose(codec.Encode(0, c))
	return err
}
