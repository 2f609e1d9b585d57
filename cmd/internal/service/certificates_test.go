//go:build e2e

package service

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/identity"
)

func TestRecord_KeepsRevocations(t *testing.T) {
	ca := testbed.NewCA(t)
	revoked, valid := ca.Issue("gulm://test/server/lk1"), ca.Issue("gulm://test/server/lk2")
	must(t, ca.Revoke(revoked.Leaf))
	k, files := newKeeper(t, ca)
	k.save()
	must(t, errors.Join(os.Remove(files.Key), os.Remove(files.CA)))
	if c := resume(t, k, files).Current(); !c.Revoked(revoked.Leaf) || c.Revoked(valid.Leaf) {
		t.Errorf("revoked: lk1 %v, lk2 %v", c.Revoked(revoked.Leaf), c.Revoked(valid.Leaf))
	}
}

func TestResume_DropsARemovedCAWhateverTheClockSays(t *testing.T) {
	own := testbed.NewCA(t)
	k, files := newKeeper(t, own, testbed.NewCA(t))
	k.save()
	must(t, os.Remove(files.Key))
	testbed.WriteCA(t, files.CA, own)
	synctest.Test(t, func(t *testing.T) { // its clock is before the certificates
		if got := len(resume(t, k, files).Current().CAs); got != 1 {
			t.Errorf("%d CAs, want 1", got)
		}
	})
}

func TestResume_WithoutARecordNeedsTheFilesInTime(t *testing.T) {
	t.Setenv(slowEnv, "")
	_, files := newKeeper(t, testbed.NewCA(t))
	source, err := identity.Open(files, nil)
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		var none *PEM
		if c, err := none.Resume(files, func() (*identity.Source, error) { return source, nil }); err != nil || c.Current() == nil {
			t.Errorf("with valid files: %v", err)
		}
		if _, err := none.Resume(files, func() (*identity.Source, error) { return nil, os.ErrNotExist }); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("without files: %v", err)
		}
		hangs := func() (*identity.Source, error) {
			<-t.Context().Done()
			return nil, os.ErrClosed
		}
		if _, err := none.Resume(files, hangs); err == nil {
			t.Error("no error for files that cannot be read in time")
		}
	})
}

func TestResume_WithoutARecordTakesWhatAnEarlierReleaseAccepted(t *testing.T) {
	ca := testbed.NewCA(t)
	_, files := newKeeper(t, ca)
	revoked, valid := ca.Issue("gulm://test/server/lk1"), ca.Issue("gulm://test/server/lk2")
	text := ca.CAFile()
	must(t, ca.Revoke(revoked.Leaf))
	revoking, err := identity.ParseAuthorities(ca.CAFile())
	must(t, err)
	must(t, os.WriteFile(files.CA, append(text, revoking.Lists[0].Raw...), 0o600))
	var none *PEM
	c, err := none.Resume(files, func() (*identity.Source, error) { return identity.Open(files, nil) })
	must(t, err)
	if now := c.Current(); !now.Revoked(revoked.Leaf) || now.Revoked(valid.Leaf) || !identity.IsFormError(c.Reload()) {
		t.Errorf("in use: %s; the fault: %v", now.Summary(), c.Reload())
	}
}

func TestResume_GoesOnWithTheSourceThatItHasOpened(t *testing.T) {
	for _, order := range []string{"open log", "log open", "open"} {
		ca := testbed.NewCA(t)
		_, files := newKeeper(t, ca)
		var logged strings.Builder
		opens := 0
		f := &fallback{open: func() (*identity.Source, error) {
			opens++
			return identity.Open(files, nil)
		}}
		for step := range strings.FieldsSeq(order) {
			if step == "log" {
				f.SetLog(slog.New(slog.NewTextHandler(&logged, nil)))
			} else {
				must(t, f.Reload())
			}
		}
		renewed := ca.Issue("gulm://test/node/n1")
		testbed.WriteCertificate(t, files, renewed, ca)
		if !f.Current().Pair.Leaf.Equal(renewed.Leaf) || strings.Contains(logged.String(), "certificates changed") != strings.Contains(order, "log") {
			t.Errorf("%s: the renewed certificate is not used, or the log is wrong: %q", order, &logged)
		}
		if err := f.Reload(); err != nil || opens != 1 {
			t.Errorf("%s: opened %d times: %v", order, opens, err)
		}
	}
}
