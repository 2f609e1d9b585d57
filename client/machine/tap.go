package machine

import (
	"time"

	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// tap is a Login as a core.Tap.
type tap struct{ *Login }

// Attach adds to a message what this process knows about its machine. It returns the part of this process.
func (t tap) Attach(message *gulmv1.SessionRequest) (own logpos.Position) {
	message.Machine, own = t.record.Seen()
	if t.cfg.Programs != nil {
		message.Programs = &gulmv1.Programs{Sessions: t.cfg.Programs()}
	}
	return own
}

func (t tap) Requested(stated logpos.Position) { t.checked, t.requested = stated, t.record.Stream() }

func (t tap) Resume(told logpos.Position, inDoubt bool) error {
	enter := t.record.Enter
	if inDoubt {
		enter = t.record.Follow
	}
	if err := enter(t.checked, told); err != nil {
		return err
	}
	t.recorded, t.covered = t.requested, false
	t.takesOver.Store(false)
	t.kernel.answers = nil // another stream has the question
	return nil
}

func (t tap) Beat(beat *gulmv1.SessionRequest, now time.Time) {
	t.addReports(beat, now)
	if t.core.IsPaused() {
		t.Attach(beat)
	}
}

func (t tap) Fill(message *gulmv1.SessionRequest) { message.KernelLocks = t.kernel.nextAnswer() }

func (t tap) Record(message *gulmv1.SessionReply) error {
	if t.recorded == nil {
		return nil
	}
	isFirstIndex := !t.covered && message.GetIndex() != 0
	if err := t.recorded.Note(message); err != nil || !isFirstIndex {
		return err
	}
	t.covered = true
	return t.recorded.Cover()
}

func (t tap) After(message *gulmv1.SessionReply) {
	t.guard.Note(message)
	t.kernel.handle(message)
	if t.cfg.OnEndJob != nil {
		for _, order := range message.GetEndJobs() {
			t.cfg.OnEndJob(order)
		}
	}
}

func (t tap) Expired() { t.forgetLogin(false) }
