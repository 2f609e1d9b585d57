package machine

import (
	"io"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// ImageOf returns an image of a state, which must not change any more.
func ImageOf(s *state.State) replica.Image { return &image{s} }

// Copy returns a copy of the state that may be changed.
func (m *Machine) Copy() (*state.State, error) {
	s := m.Clone()
	r, w := io.Pipe()
	go func() { w.CloseWithError(codec.WriteSnapshot(w, s)) }()
	defer r.Close()
	return codec.ReadSnapshot(r)
}

// Save writes a copy of the state for Load. The passwords of its configuration are sealed, and their key is no
// part of it.
func Save(w io.Writer, own *state.State) error {
	return replica.WriteImage(w, ImageOf(own))
}

// Load reads a state that Save has written. An error says what is damaged.
func Load(r io.Reader) (s *state.State, err error) {
	err = replica.ReadImage(r, func(r io.Reader) (err error) {
		s, err = codec.ReadSnapshot(r)
		return err
	})
	return s, err
}
