package jobcmd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestFollowMethods_KeepsTheLastAnswerDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type answer struct {
			stops bool
			err   error
		}
		answers := make(chan answer)
		var stops atomic.Bool
		go followMethods(t.Context(), func(context.Context) (bool, error) {
			a := <-answers
			return a.stops, a.err
		}, &stops)
		defer close(answers)

		for i, step := range []struct {
			answer
			want bool
		}{{answer{stops: true}, true}, {answer{err: errors.New("no master")}, true}, {answer{stops: false}, false}} {
			answers <- step.answer
			synctest.Wait()
			if stops.Load() != step.want {
				t.Errorf("after answer %d: got %v, want %v", i+1, stops.Load(), step.want)
			}
		}
	})
}
