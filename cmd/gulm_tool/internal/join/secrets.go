package join

import (
	"os"
	"path/filepath"

	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/proto/text"
	"lock_gulmd/server"
)

func (h *localHost) exposedSecrets() []serverconf.Exposure {
	m := serverconf.Locate(h.root, "")
	m.Accepted = server.ReadAccepted
	return m.Exposed()
}

// restrictKey gives a key that is about to be written the permissions that restrictSecrets would, so that it is never exposed.
func (h *localHost) restrictKey(path string, key *file) {
	target, _ := filepath.EvalSymlinks(path)
	for _, e := range h.exposedSecrets() {
		if e.Safe && e.Path == target {
			key.uid, key.mode = e.Wanted()
		}
	}
}

// restrictSecrets corrects the permissions of existing files, and returns their paths. A file that cannot be corrected
// only causes a warning, so that it does not hold up a renewal.
func (p *plan) restrictSecrets(t *transaction) (corrected []string, err error) {
	for _, e := range p.exposedSecrets() {
		if e.Safe {
			if err := t.step(); err != nil {
				return nil, err
			}
			err := e.Correct()
			if err == nil {
				corrected, t.undo = append(corrected, e.Path), append(t.undo, e.Undo)
				continue
			}
			p.warn("%v", err)
		}
		p.warn("%v", e)
		p.exposed = append(p.exposed, e.String())
	}
	return corrected, nil
}

// warnOfBundle warns of a copy of a bundle that other users can read. It is the operator's file, so it stays as it is.
func (h *localHost) warnOfBundle(path string) {
	if info, err := os.Stat(path); err == nil && path != "-" && info.Mode().IsRegular() && info.Mode()&0o044 != 0 {
		h.warn("other users can read the keys and passwords in %s; delete it, or run: chmod 600 %s", path, text.Operands(path))
	}
}
