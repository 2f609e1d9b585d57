package noded

import (
	"os"
	"slices"
	"testing"
)

func TestSocket_ModesKeepOtherUsersOut(t *testing.T) {
	const text = "[[socket]]\nlockspace = 'a'\n[[socket]]\nlockspace = 'b'\nmode = '0600'\n"
	var got []os.FileMode
	for _, s := range read(t, text, "--development", "--cluster", "farm7", "--name", "fs01", "--servers", "127.0.0.1").sockets() {
		got = append(got, s.mode)
	}
	if want := []os.FileMode{0o660, 0o660, 0o600}; !slices.Equal(got, want) {
		t.Errorf("modes %v, want %v", got, want)
	}
}
