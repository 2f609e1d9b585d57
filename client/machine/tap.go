package machine

import (
	"time"

	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// tap is a Login as a core.Tap.
type tap struct{ *Login }

func (t tap) Attach(attach *gulmv1.SessionRequest) logpos.Position { return t.addPosition(attach) }

func (t tap) Requested(stated logpos.Position) { t.requestStream(stated) }

func (t tap) Resume(told logpos.Position, inDoubt bool) error {
	if err := t.enterStream(told, inDoubt); err != nil {
		return err
	}
	t.takesOver.Store(false)
	t.kernel.answers = nil // another stream has the question
	return nil
}

func (t tap) Beat(beat *gulmv1.SessionRequest, now time.Time) {
	t.addReports(beat, now)
	if t.core.IsPaused() {
		t.addPosition(beat)
	}
}

func (t tap) Fill(message *gulmv1.SessionRequest) { message.KernelLocks = t.kernel.nextAnswer() }

func (t tap) Record(message *gulmv1.SessionReply) error { return t.notePosition(message) }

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
