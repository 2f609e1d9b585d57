package noded

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/proto/host"
)

// damageFileStep cuts off a file that a node daemon has left to its successor, and then starts that. The damage may cost the machine,
// but must not lead to a second writer.
func (w *room) damageFileStep(s step) bool {
	m := w.live(s.node)
	if m == nil || !w.power.mayCut(s.node) {
		return false
	}
	m.keptDown.Add(1)
	defer m.keptDown.Add(-1)
	m.killDaemon()

	pattern := oneOf(s.rnd, "programs/*", "programs/*", "programs/*", "killed/*", "servers", "login", "../"+filepath.Base(recordDirOf(m.runDir))+"/*")
	paths, _ := filepath.Glob(filepath.Join(m.runDir, pattern))
	if len(paths) == 0 {
		return false
	}
	slices.SortFunc(paths, func(a, b string) int { return m.pidIn(a) - m.pidIn(b) }) // the names of records are random
	path := oneOf(s.rnd, paths...)
	data, err := os.ReadFile(path)
	if err != nil { // the goroutines of the daemon outlive it
		return false
	}
	pid := m.pidIn(path)
	w.log.Info("file damaged", "path", path)
	w.excuse(m.name, "file damaged")
	m.failsItself.Store(true)
	m.mu.Lock()
	m.damaged[filepath.Base(path)] = pid
	m.mu.Unlock()
	return host.ReplaceFile(path, data[:len(data)/2]) == nil
}

// pidIn returns the pid in the record of a program, or what it was before its damage; 0 if the file is none.
func (m *machine) pidIn(path string) int {
	var r programs.Record
	if data, err := os.ReadFile(path); err == nil && json.Unmarshal(data, &r) == nil {
		return r.PID
	}
	return locked(&m.mu, func() int { return m.damaged[filepath.Base(path)] })
}

// hasDamagedRecord reports whether a process belongs to a program whose record is damaged. A killed daemon still signals it: its goroutines
// go on to delete the files by which its successor would find that process.
func (m *machine) hasDamagedRecord(pid int) bool {
	p := m.byPID(pid)
	return p != nil && locked(&m.mu, func() bool { return slices.Contains(slices.Collect(maps.Values(m.damaged)), p.descriptorOf.PID) })
}
