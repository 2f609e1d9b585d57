package identity

import (
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// retryPause is the time after which files are read again that are not valid at this time.
const retryPause = 10 * time.Second

// Source returns the newest usable version of the files. It looks for changed ones at each handshake, so that
// renewed certificates, CAs and revocation lists are used without a restart. Unusable files are logged once,
// and those in use are kept.
type Source struct {
	files Files
	check func(*Credentials) error

	inUse atomic.Pointer[Credentials]

	// looking guards the rest. It is held while files are read, which takes long if their disk does not answer.
	looking sync.Mutex
	log     *slog.Logger
	stamps  [3]stamp // of the files that were read last, usable or not
	// retry is when files are read again that are not valid at this time; zero for never.
	retry time.Time
}

// stamp identifies one version of a file.
type stamp struct {
	time  time.Time
	size  int64
	inode uint64
}

// Open reads the files. check may refuse their content, now and after each change; nil accepts all.
func Open(files Files, check func(*Credentials) error) (*Source, error) {
	s := &Source{files: files, check: check, log: slog.New(slog.DiscardHandler)}
	if err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// SetLog sets the log for changes of the files.
func (s *Source) SetLog(log *slog.Logger) {
	s.looking.Lock()
	defer s.looking.Unlock()
	s.log = log
}

// Reload reads the files again. After an error those in use are kept.
func (s *Source) Reload() error {
	s.looking.Lock()
	defer s.looking.Unlock()
	s.stamps = s.readStamps()
	return s.load()
}

// Current returns what is in use, after a look for changed files, unless another goroutine is looking.
func (s *Source) Current() *Credentials {
	if s.looking.TryLock() {
		s.look()
		s.looking.Unlock()
	}
	return s.inUse.Load()
}

// look reads the files if they have changed.
func (s *Source) look() {
	waited := !s.retry.IsZero() && time.Now().After(s.retry)
	if stamps := s.readStamps(); stamps != s.stamps || waited {
		s.stamps = stamps
		if err := s.load(); err != nil {
			s.log.Error("certificates not reloaded, the old ones stay in use", "audit", true, "err", err)
		} else {
			s.log.Info("certificates changed", "audit", true, "expires", s.inUse.Load().Pair.Leaf.NotAfter)
		}
	}
}

// readStamps returns the present versions of the files; zero for one that is missing.
func (s *Source) readStamps() (out [3]stamp) {
	for i, path := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		info, err := os.Stat(path)
		if err != nil {
			continue // load returns the error
		}
		out[i] = stamp{time: info.ModTime(), size: info.Size()}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			out[i].inode = st.Ino
		}
	}
	return out
}

// load reads and checks the files, and uses them if they are good.
func (s *Source) load() error {
	s.retry = time.Time{}
	read, err := s.files.Read()
	if err == nil && s.check != nil {
		err = s.check(read)
	}
	if notNow := (*NotNowError)(nil); errors.As(err, &notNow) {
		s.retry = time.Now().Add(retryPause)
	}
	if err != nil {
		s.addRevocations(err)
		return err
	}
	s.inUse.Store(read)
	return nil
}

// addRevocations applies the lists of the CA file although the files have a fault, so that none keeps a revoked key valid.
// A well-formed file that revokes the own certificate waits for its replacement, which may be about to arrive.
func (s *Source) addRevocations(fault error) {
	inUse := s.inUse.Load()
	if inUse == nil {
		return
	}
	read, _ := ReadPEM(s.files.CA) // fault includes its error
	if next := inUse.WithRevocationsOf(read); IsFormError(fault) || next.RevokedIn(next.Chain()) == nil {
		s.inUse.Store(next)
	}
}
