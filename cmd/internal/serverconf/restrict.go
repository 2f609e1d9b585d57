package serverconf

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/text"
)

// PackageHook is the only argument with which a package runs its daemon after an installation, to call [Machine.Restrict].
// The daemon does that, because gulm_tool is in another package, which may be older.
const PackageHook = "--post-install"

// Exposure is a file or directory with a secret that other users can access.
type Exposure struct {
	// Path has no symbolic links.
	Path string
	// Safe: Correct affects no other application and locks out no daemon. Otherwise the operator has to decide.
	Safe bool

	// precaution: the file has no secret that is recognized.
	precaution bool

	what string
	info fs.FileInfo
	// uid is the correct owner. user is its name for chown, or "" if it owns the file already.
	uid  int
	user string
}

// mode gives the owner what any user could read or execute before.
func (e Exposure) mode() fs.FileMode {
	old := e.info.Mode().Perm()
	return old&0o700 | (old<<3|old<<6)&0o500
}

// Wanted returns the owner and the mode that Correct sets.
func (e Exposure) Wanted() (uid int, mode fs.FileMode) { return e.uid, e.mode() }

// Command returns the shell command that does the same as Correct.
func (e Exposure) Command() string {
	path := text.Operands(e.Path)
	chmod := fmt.Sprintf("chmod %o %s", e.mode(), path)
	if e.user == "" {
		return chmod
	}
	return fmt.Sprintf("chown %s %s && %s", e.user, path, chmod)
}

// String returns the warning, which ends with Command.
func (e Exposure) String() string {
	caution := ""
	if !e.Safe {
		caution = "unless another application needs it, "
	}
	return fmt.Sprintf("other users can access %s in %s; %srun: %s", e.what, text.ShellWord(e.Path), caution, e.Command())
}

// Correct restricts the file. The owner changes first, so the lock server can read it at every moment.
func (e Exposure) Correct() error {
	return e.change(func(f *os.File) error {
		if err := f.Chown(e.uid, -1); err != nil {
			return err
		}
		return f.Chmod(e.mode())
	})
}

// Undo restores the owner and the mode that the file had when it was found.
func (e Exposure) Undo() error {
	return e.change(func(f *os.File) error {
		if err := f.Chmod(e.info.Mode()); err != nil {
			return err
		}
		return f.Chown(int(statOf(e.info).Uid), -1)
	})
}

// change works on the file that was judged, even if a user who can write one of its directories has swapped the path since.
func (e Exposure) change(do func(*os.File) error) error {
	f, err := os.OpenFile(e.Path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if now, err := f.Stat(); err != nil || !os.SameFile(now, e.info) {
		return fmt.Errorf("%s was replaced meanwhile", text.ShellWord(e.Path))
	}
	return do(f)
}

// Check notes the exposed secrets for --check. They fail it, but keep no daemon from starting.
func (m Machine) Check(problems *settings.Problems) {
	for _, e := range m.Exposed() {
		severity := settings.Mistake
		if e.precaution {
			severity = settings.Warning
		}
		problems.Add(severity, "%v", e)
	}
}

// Warn prints a warning for each exposed secret.
func (m Machine) Warn(w io.Writer, program string) {
	for _, e := range m.Exposed() {
		fmt.Fprintf(w, "%s: warning: %v\n", program, e)
	}
}

// Restrict corrects what is safe to correct and says so, then warns of the rest. It has no error, since an upgrade must
// complete in any case.
func (m Machine) Restrict(w io.Writer, program string) {
	corrected := false
	for _, e := range m.Exposed() {
		if !e.Safe {
			continue
		}
		if err := e.Correct(); err != nil {
			fmt.Fprintf(w, "%s: warning: %v\n", program, err)
			continue
		}
		corrected = true
		fmt.Fprintf(w, "%s: corrected permissions: %s\n", program, e.Command())
	}
	if corrected {
		fmt.Fprintf(w, "%s: %s\n", program, AdviceReplace)
	}
	m.Warn(w, program)
}

// AdviceReplace follows a list of corrected files.
const AdviceReplace = "other users could read these files; unless you trust them all, change the passwords and keys in them"

// Adopt gives the .ccs files that root has just written to the lock server's user alone, if they are this machine's: in
// /etc/gulm, or of the group gulm. A public cluster.ccs stays so.
func (m Machine) Adopt() (err error) {
	s := m.newSurvey()
	for _, name := range []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile} {
		switch e, ok := s.examine(m.path(m.Dir, name)); {
		case !ok || os.Geteuid() != 0 || e.info.Mode()&0o004 != 0:
		case !s.observed && (s.hasOwnGroup(e) || e.uid != 0 && e.uid != s.uid): // the server may read it that way
		case s.isOurs(e) && (s.dir == s.defaultDir || int(statOf(e.info).Gid) == s.gid):
			s.giveToServer(&e)
			err = errors.Join(err, e.Correct())
		}
	}
	return err
}
