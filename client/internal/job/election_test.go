package job

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Each letter of a script takes a second: a digit is a token, ? is unsure, - is silence, and x is a sighting that comes too late.
// A sighting lasts 2.5 s.
func TestFollow(t *testing.T) {
	for _, test := range []struct {
		name, script string
		callerTakes  time.Duration
		want         string
	}{
		{"changes only", "0011122", 0, "0@0s 1@2s 2@5s"},
		{"no first answer", "----1", 0, "0?@3.5s 1@4s"},
		{"an outage", "11---1", 0, "1@0s 1?@3.5s 1@5s"},
		{"a late answer", "1x1", 0, "1@0s 1?@1s 1@2s"},
		{"a failed node returns", "1?1", 0, "1@0s 1?@1s 1@2s"},
		{"an earlier leader", "323", 0, "3@0s 3?@1s 3@2s"},
		{"an ended leader", "3034", 0, "3@0s 0@1s 0?@2s 4@3s"},
		{"a slow caller", "123444555666777888999", 3100 * time.Millisecond, "1@0s 4@3.1s 5@6.2s 6@9.3s 7@12.4s 8@15.5s 9@18.6s"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, over := time.Now(), errors.New("over")
				var got []string
				err := FollowLeader(t.Context(), func(_ context.Context, report func(Sighting)) error {
					for _, letter := range test.script {
						until := time.Now().Add(2500 * time.Millisecond)
						switch letter {
						case '-':
						case '?':
							report(Sighting{Leader{Unsure: true}, until})
						case 'x':
							report(Sighting{Leader{Token: 1}, time.Now()})
						default:
							report(Sighting{Leader{Token: uint64(letter - '0')}, until})
						}
						time.Sleep(time.Second)
					}
					return over
				}, 3500*time.Millisecond, func(l Leader) bool {
					word := fmt.Sprint(l.Token)
					if l.Unsure {
						word += "?"
					}
					got = append(got, fmt.Sprint(word, "@", time.Since(began)))
					time.Sleep(test.callerTakes)
					return true
				})
				if !errors.Is(err, over) || strings.Join(got, " ") != test.want {
					t.Errorf("got %v and %v, want %s", got, err, test.want)
				}
			})
		})
	}
}

func TestFollow_WaitsForTheObserverWhenTheCallerLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := false
		err := FollowLeader(t.Context(), func(ctx context.Context, _ func(Sighting)) error {
			<-ctx.Done()
			time.Sleep(time.Second)
			ended = true
			return ctx.Err()
		}, time.Second, func(Leader) bool { return false })
		if err != nil || !ended {
			t.Errorf("error %v, observer has ended: %v", err, ended)
		}
	})
}
