package diagnosis_test

import (
	"errors"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// report lets one server report the disk of another, or its own.
func report(by, about *diagnosis.Answer, kind diagnosis.Kind) {
	w := kind.Wait("as "+by.Name+" knows", 0)
	w.Server = about.Name
	by.Status.Waits = append(by.Status.Waits, w)
}

func TestSpace_ofStandby(t *testing.T) {
	for kind, spare := range map[diagnosis.Kind]int{diagnosis.KindDiskLow: 1, diagnosis.KindDiskFull: 0} {
		answers := healthy()
		report(&answers[0], &answers[1], kind)
		report(&answers[1], &answers[1], kind)
		for _, source := range []string{"As lk2 knows.", "As lk1 knows."} {
			c := diagnosis.New(answers)
			all := c.Problems(time.Now())
			p := all[len(all)-1]
			if p.Kind != kind || p.Level != diagnosis.Warning || p.Effect[:len(source)] != source || p.Effect[len(source):][:3] == " As" || c.Spare() != spare {
				t.Errorf("%d spare servers, %+v", c.Spare(), all)
			}
			if (p.Service == diagnosis.Redundant) != (spare > 0) || answers[1].Status != nil && len(all) > 1 {
				t.Errorf("%+v", all)
			}
			stop(&answers[1], errors.New("no answer"))
		}
	}
}

func TestSpare_notAServerThatTheMasterDoesNotHear(t *testing.T) {
	for isHeard, spare := range map[bool]int{true: 1, false: 0} {
		answers := healthy()
		answers[0].Status.Servers[2].Reachable = isHeard
		if got := diagnosis.New(answers).Spare(); got != spare {
			t.Errorf("heard: %v, %d spare servers", isHeard, got)
		}
	}
}

func TestSpace_withoutMaster(t *testing.T) {
	for _, test := range []struct {
		servers, full int
		want          string
	}{
		{3, 1, "No locks are granted while the lock servers elect a master: wait a few seconds."},
		{3, 2, "No locks are granted, since the disk is full on lk1 and lk2: free space there."},
		{1, 1, "No locks are granted, since the disk is full on lk1: free space there."},
	} {
		answers := healthy()[:test.servers]
		for i := range answers {
			s := answers[i].Status
			s.Role, s.Quorate, s.Quorum = gulmv1.ServerRole_SERVER_ROLE_PENDING, false, uint32(test.servers/2+1)
			if i < test.full {
				report(&answers[i], &answers[i], diagnosis.KindDiskFull)
			}
		}
		found := false
		for _, p := range diagnosis.New(answers).Problems(time.Now()) {
			found = found || p.Title == test.want
		}
		if p := headline(answers); !found || (p.Level == diagnosis.Stopped) != (test.full > test.servers/2) {
			t.Errorf("%d of %d are full: %+v", test.full, test.servers, p)
		}
	}
}
