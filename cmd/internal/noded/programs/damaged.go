package programs

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/host"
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
// their sessions. It knows them by the file in FamilyDir, which exists only while the record does.
func (p *Programs) killUnrecorded(families []os.DirEntry) {
	var all []*Record
	for _, f := range families {
		if lost := (&Record{LoginID: f.Name(), Name: "unknown"}); p.byID[lost.LoginID] == nil {
			p.Log.Error("record of an application is damaged", "file", filepath.Join(p.dir, RecordDir, lost.LoginID),
				"remedy", "to release its locks, reboot this machine")
			all = append(all, lost)
		}
	}
	if len(all) > 0 {
		_ = host.ReplaceFile(filepath.Join(p.dir, unrecordedFile), p.nodeSession()) // else only the log tells of it
	}
	decide := func(k *killing) {
		if !k.recallProcess(k.r) {
			k.r.killFailed.Store(true)
		}
		k.order(killOrder{reason: recordDamaged, signal: unix.SIGKILL})
	}
	if !p.killPersistently(all, decide, ExitPatience) { // the login waits for this
		p.inBackground(func() { p.killPersistently(all, decide, math.MaxInt64) })
		return // the files stay for the next process
	}
	for _, lost := range all {
		_ = os.Remove(p.waitingFile(lost)) // most programs have none
		p.removeProcessLink(lost)
		for _, folder := range []string{FamilyDir, RecordDir} {
			_ = os.RemoveAll(filepath.Join(p.dir, folder, lost.LoginID)) // else the next process repeats this
		}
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

// processLink is a symbolic link whose target names the process of a program with a lease, until its logout. If the record is
// damaged, nothing else leads to a program that has closed its lock descriptor.
func (p *Programs) processLink(r *Record) string {
	return filepath.Join(p.dir, JobDir, ".process-"+r.LoginID)
}

const processFormat = "%d-%d"

func (p *Programs) makeProcessLink(r *Record) error {
	if r.Lease.Kill == 0 {
		return nil
	}
	p.removeProcessLink(r) // an attempt that has failed may have left one
	return os.Symlink(fmt.Sprintf(processFormat, r.PID, r.Started), p.processLink(r))
}

func (p *Programs) removeProcessLink(r *Record) {
	_ = os.Remove(p.processLink(r)) // most programs have none
}

// recallProcess makes the program of a lost record a holder of its lock descriptor, unless it has noted its logout.
// It returns false if it is to be repeated.
func (p *Programs) recallProcess(lost *Record) bool {
	target, linkErr := os.Readlink(p.processLink(lost)) // without a link the search finds what it can
	note, err := p.readNote(lost)
	if err != nil || jobtree.IsTransient(linkErr) {
		return false
	}
	var process jobtree.Process
	if _, err := fmt.Sscanf(target, processFormat, &process.PID, &process.Started); err == nil && note == "" {
		p.addHolder(lost, process, 0)
	}
	return true
}

// userOf returns the user of a program. Without a record that is the owner of its file in FamilyDir, or else nobody.
func (p *Programs) userOf(r *Record) int {
	if r.PID != 0 {
		return r.UID
	}
	const nobody = 65534
	var file unix.Stat_t
	if unix.Lstat(filepath.Join(p.dir, FamilyDir, r.LoginID), &file) != nil {
		return nobody
	}
	return int(file.Uid)
}
