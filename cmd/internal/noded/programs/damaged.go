package programs

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// remakeDir creates one of the daemon's directories, or repairs its type and permissions.
func remakeDir(path string, mode os.FileMode) error {
	switch info, err := os.Stat(path); {
	case err != nil:
	case !info.IsDir():
		_ = os.Remove(path) // else MkdirAll fails
	case info.Mode().Perm()&0o700 != 0o700:
		_ = os.Chmod(path, mode) // else the first use fails
	}
	return os.MkdirAll(path, mode)
}

// killUnrecorded kills the programs and jobs whose record is damaged or gone: their leases are unknown, and the daemon cannot keep
// their sessions. It knows them by the file in names.FamilyDir, which exists only while the record does.
func (p *Programs) killUnrecorded(families []os.DirEntry) {
	var all []string
	for _, f := range families {
		if login := f.Name(); p.byID[login] == nil {
			p.Log.Error("record of an application is damaged", "file", filepath.Join(p.dir, RecordDir, login),
				"remedy", "to release its locks, reboot this machine")
			all = append(all, login)
		}
	}
	if len(all) == 0 {
		return
	}
	_ = host.ReplaceFile(filepath.Join(p.dir, unrecordedFile), p.nodeSession()) // else only the log tells of it
	for _, login := range all {
		p.addRunning(jobs.Claim{Logins: []string{login}, UID: p.ownerOf(login)}, jobs.Holders)
		p.jobs.Order(login, joblife.Order{Reason: joblife.RecordDamaged, Phase: joblife.Killed})
	}
	p.FinishKills(ExitPatience) // the login waits for this
	for _, login := range all {
		p.watchers.Go(func() { p.forgetUnrecorded(login) })
	}
}

// forgetUnrecorded removes the files of a lost record when its processes are gone. Until then they lead the next process to them.
func (p *Programs) forgetUnrecorded(login string) {
	if !p.awaitFamily(&Record{LoginID: login}, func([]jobtree.Named) bool { return true }) {
		return
	}
	p.jobs.Forget(login)
	proc.RemoveMark(p.dir, login)
	for _, folder := range []string{names.FamilyDir, RecordDir} {
		_ = os.RemoveAll(filepath.Join(p.dir, folder, login)) // else the next process repeats this
	}
}

// unrecordedFile names the node's session in which a record was lost. It outlasts that record's files, as the locks do.
const unrecordedFile = "unrecorded"

func (p *Programs) nodeSession() []byte {
	session, _, _ := p.kernel.Silence(p.dir)
	return fmt.Append(nil, session)
}

// HasLostRecord reports whether the servers may keep the session of a program that the daemon can no longer end.
func (p *Programs) HasLostRecord() bool {
	session, err := host.ReadFile(filepath.Join(p.dir, unrecordedFile), host.MaxText)
	return err == nil && bytes.Equal(session, p.nodeSession())
}

// ownerOf returns the user of a program without a record: the owner of its file in names.FamilyDir, or else nobody.
func (p *Programs) ownerOf(login string) int {
	const nobody = 65534
	var file unix.Stat_t
	if unix.Lstat(filepath.Join(p.dir, names.FamilyDir, login), &file) != nil {
		return nobody
	}
	return int(file.Uid)
}
