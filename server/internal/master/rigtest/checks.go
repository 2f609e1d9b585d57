package rigtest

import (
	"context"
	"reflect"
	"time"
)

// Must ends the test if there is an error.
func (r *Rig) Must(err error) {
	r.T.Helper()
	if err != nil {
		r.T.Fatal(err)
	}
}

// Want checks a value.
func (r *Rig) Want(what string, got, want any) {
	r.T.Helper()
	if !reflect.DeepEqual(got, want) {
		r.T.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// WantWait checks that f takes the given time, or up to a second more.
func (r *Rig) WantWait(what string, want time.Duration, f func()) {
	r.T.Helper()
	began := time.Now()
	f()
	if took := time.Since(began); took < want || took > want+time.Second {
		r.T.Errorf("%s took %v, want %v", what, took, want)
	}
}

// Await waits until ok, and ends the test after a minute.
func (r *Rig) Await(what string, ok func() bool) {
	r.T.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			r.T.Fatalf("still waiting for %s", what)
		}
	}
}

// Within returns a context that ends after limit, or with the term.
func (r *Rig) Within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(r.Term.Ctx, limit)
	r.T.Cleanup(cancel)
	return ctx
}

// First returns the first of two results.
func First[A, B any](a A, _ B) A { return a }

// Succeeds reports whether a call has returned no error.
func Succeeds[T any](_ T, err error) bool { return err == nil }
