package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
)

const (
	// keepPeriod is how often a keeper looks for renewed certificates and corrected files.
	keepPeriod = time.Second
	// checkPeriod is how often it checks files that had no fault, and checkLimit after how long a check that hangs is a fault.
	checkPeriod = time.Minute
	checkLimit  = 30 * time.Second
	// faultyPeriod replaces checkPeriod while there is a fault, which may stay for months.
	faultyPeriod = 5 * time.Second
	// maxFaults and maxFaultText bound what status shows. A heartbeat has 256 bytes for a text.
	maxFaults    = 4
	maxFaultText = 256
)

// Keeper keeps the record of a running daemon up to date, and reports the faults of its files.
type Keeper[S any] struct {
	// Dir gets the record. It is created, but its parent is not.
	Dir string
	// Home is made to lead to RunDir.
	Home   Home
	RunDir string
	// Record gets its PEM from Certificates, which is nil in development mode, whenever KeyFile is a regular file.
	Record       Record[S]
	Certificates Certificates
	KeyFile      string
	// Check returns what still keeps the daemon from using its files. It is called until the faults of the start are gone.
	// CheckBoot is called after that, and returns the faults that the next boot would find. Both may block.
	Check, CheckBoot func() []string
	// Reloads asks for a check at once. It may be nil.
	Reloads <-chan struct{}
	// Show is called with the faults when they have changed, shortened for status.
	Show func([]string)
	Log  *slog.Logger

	mu sync.Mutex
	// saved: the record is written, with savedWith.
	saved     bool
	savedWith *identity.Credentials
	warned    bool
	forgotten bool
}

// Start writes the record and shows the faults. The work continues until ctx ends; nothing waits for it, since files may block.
func (k *Keeper[S]) Start(ctx context.Context, faults []string) {
	k.Show(Shorten(faults))
	_, _ = InTime(func() bool { k.save(); return true })
	go func() {
		for timing.Sleep(ctx, keepPeriod) {
			k.save()
		}
	}()
	go func() {
		for len(faults) > 0 && timing.Sleep(ctx, keepPeriod) {
			faults = k.recheck(faults)
		}
		k.watchFiles(ctx)
	}()
}

// watchFiles shows the faults that the next boot would find, until ctx ends. It changes nothing that the daemon uses.
func (k *Keeper[S]) watchFiles(ctx context.Context) {
	if info, err := os.Stat(k.KeyFile); err == nil && !info.Mode().IsRegular() {
		return // a pipe gives its key only once
	}
	var shown []string
	show := func(faults []string) {
		if slices.Equal(faults, shown) {
			return
		}
		if len(faults) > 0 {
			k.Log.Warn("configuration is faulty, correct it before the next boot", "err", strings.Join(faults, "; "))
		}
		shown = faults
		k.Show(Shorten(faults))
	}
	for k.awaitCheck(ctx, len(shown) > 0) {
		result := make(chan []string, 1)
		go func() { result <- k.CheckBoot() }()
		// No second check begins beside one that hangs, since each would keep a thread.
		for done := false; !done; {
			select {
			case faults := <-result:
				show(faults)
				done = true
			case <-time.After(checkLimit):
				show([]string{fmt.Sprintf("a file in %s, or one that the settings name, cannot be read within %v", k.Record.Config, checkLimit)})
			case <-ctx.Done():
				return
			}
		}
	}
}

// awaitCheck returns when the next check is due, and false if ctx ends first.
func (k *Keeper[S]) awaitCheck(ctx context.Context, faulty bool) bool {
	period := checkPeriod
	if faulty {
		period = faultyPeriod
	}
	select {
	case <-time.After(period):
	case <-k.Reloads:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (k *Keeper[S]) recheck(before []string) []string {
	faults := k.Check()
	if k.Certificates != nil {
		if err := k.Certificates.Reload(); err != nil && len(faults) == 0 {
			faults = []string{fmt.Sprintf("%v: restart the daemon if its certificates have moved", err)}
		}
	}
	if len(faults) == 0 {
		k.Log.Info("configuration is corrected, changed settings take effect at the next restart")
	}
	if !slices.Equal(faults, before) {
		k.Show(Shorten(faults))
	}
	return faults
}

// save writes the record unless it is up to date. After a failure, as in a full directory, the previous one stays.
func (k *Keeper[S]) save() {
	var now *identity.Credentials
	if k.Certificates != nil {
		now = k.Certificates.Current()
	}
	// A key that is passed through a pipe is not meant to be in any file.
	fromFile := isRegular(k.KeyFile)

	k.mu.Lock()
	defer k.mu.Unlock()
	if k.forgotten || k.saved && now == k.savedWith {
		return
	}
	var err error
	if now != nil && fromFile && isSigned(now) {
		k.Record.PEM, err = encode(now)
	}
	if err == nil {
		err = errors.Join(k.Record.save(k.Dir), k.Home.point(k.RunDir))
	}
	if err != nil && !k.warned {
		k.Log.Warn("settings are not recorded, will retry: a restart with faulty files may fail", "dir", k.Dir, "err", err)
	}
	k.saved, k.savedWith, k.warned = err == nil, now, err != nil
}

// Forget removes the record, with its copy of the key. The next start is a first one.
func (k *Keeper[S]) Forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forgotten = true
	if err := RemoveRecord(k.Dir); err != nil && k.saved {
		k.Log.Warn("record of the settings is not removed", "dir", k.Dir, "err", err)
	}
	k.Home.forget()
}

// Unapplied is the result of Keeper.Check for files without faults. A daemon may have passed them over for another reason, why,
// which remains a fault while they differ from the settings that it uses.
func Unapplied[S any](why string, used, files S) []string {
	if why == "" || reflect.DeepEqual(used, files) {
		return nil
	}
	return []string{"restart the daemon to try its changed settings again: " + why}
}

var lineSuffix = regexp.MustCompile(` \(line \d+\)$`)

// Shorten returns the first faults, each as one line that status shows in full. A long one keeps its line number.
func Shorten(faults []string) (short []string) {
	for _, text := range faults[:min(len(faults), maxFaults)] {
		text = strings.ReplaceAll(text, "\n", "; ")
		if len(text) > maxFaultText {
			end := "..." + lineSuffix.FindString(text)
			text = text[:maxFaultText-len(end)] + end
		}
		short = append(short, strings.ToValidUTF8(text, ""))
	}
	return short
}
