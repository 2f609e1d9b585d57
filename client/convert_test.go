package client

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
)

// fill gives a value and all its exported fields different contents that are not zero.
func fill(v reflect.Value, next *int) {
	*next++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(*next), 0)))
	case v.CanInt():
		v.SetInt(int64(*next))
	case v.CanUint():
		v.SetUint(uint64(*next))
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(time.Duration(*next).String())
	case reflect.Interface:
		v.Set(reflect.ValueOf(errors.New("filled")))
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), func([]reflect.Value) []reflect.Value { return nil }))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), next)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if isOwn(v.Type().Elem()) {
			fill(v.Elem(), next)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), next)
			}
		}
	}
}

func isOwn(t reflect.Type) bool {
	return t.PkgPath() == reflect.TypeFor[Node]().PkgPath() || t.PkgPath() == reflect.TypeFor[session.Node]().PkgPath()
}

// same reports whether to has all that is in from, under the same names. Functions only have to be there.
func same(from, to reflect.Value) bool {
	switch {
	case !to.IsValid():
		return false
	case from.Kind() == reflect.Func:
		return from.IsNil() == to.IsNil()
	case from.Kind() == reflect.Slice:
		return from.IsNil() == to.IsNil() && from.Len() == to.Len() && (from.Len() == 0 || same(from.Index(0), to.Index(0)))
	case from.Kind() == reflect.Pointer && isOwn(from.Type().Elem()):
		return from.IsNil() == to.IsNil() && (from.IsNil() || same(from.Elem(), to.Elem()))
	case from.Kind() == reflect.Struct && isOwn(from.Type()):
		for i := range from.NumField() {
			if field := from.Type().Field(i); field.IsExported() && !same(from.Field(i), to.FieldByName(field.Name)) {
				return false
			}
		}
		return true
	}
	return from.Convert(to.Type()).Equal(to)
}

// Each field is set alone, so that one which lands in another field is noticed.
func TestConvert_KeepsEveryField(t *testing.T) {
	for _, convert := range []any{
		Config.engine, Probe.engine, JoinOptions.engine, MountOptions.engine, SetEntry.engine, NodeWait.engine, Range.engine,
		probeOf, rangeConflictOf, gulmHolderOf, nodeInfoOf, eventOf,
	} {
		f, next := reflect.ValueOf(convert), 0
		of := f.Type().In(0)
		for i := range of.NumField() {
			from := reflect.New(of).Elem()
			fill(from.Field(i), &next)
			if to := f.Call([]reflect.Value{from})[0]; !same(from, to) {
				t.Errorf("%v with %s: %+v becomes %+v", of, of.Field(i).Name, from, to)
			}
		}
	}
}

func TestConvert_NoProbesAreNotTheDefaultOnes(t *testing.T) {
	if none, unset := (Config{Probes: []Probe{}}).engine().Probes, (Config{}).engine().Probes; none == nil || unset != nil {
		t.Errorf("no probes become %#v, and unset ones %#v", none, unset)
	}
}

func TestConvert_CallbacksGetTheirArguments(t *testing.T) {
	var got []any
	note := func(args ...any) { got = append(got, args...) }
	l, n := new(Lock), new(Node)
	join := JoinOptions{
		OnBlocking: func(of *Lock, wanted Mode) { note(of == l, wanted) },
		OnResult:   func(of *Lock, err error) { note(of == l, err) },
		Cache:      &Cache{OnGiveBack: func(name string, held, left Mode) { note(name, held, left) }},
	}.engine()
	join.OnBlocking(l.engine(), session.PW)
	join.OnResult(l.engine(), ErrWaits)
	join.Cache.OnGiveBack("r", session.EX, session.PR)
	mount := MountOptions{OnRecover: func(_ context.Context, r Recovery) error { note(r.JID); return ErrLater }}.engine()
	note(mount.OnRecover(t.Context(), session.Recovery{JID: 3}))
	probe := Probe{Run: func(_ context.Context, of *Node) error { note(of == n); return ErrLimit }}
	note(probeOf(probe.engine()).Run(t.Context(), n))
	if want := []any{true, PW, true, ErrWaits, "r", EX, PR, 3, ErrLater, true, ErrLimit}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// These are written out in both packages, so that go doc shows their values.
func TestConstants_AreThoseOfTheEngine(t *testing.T) {
	for name, pair := range map[string][2]any{
		"DefaultSocket":          {DefaultSocket, session.DefaultSocket},
		"DefaultMaxInFlight":     {DefaultMaxInFlight, session.DefaultMaxInFlight},
		"DefaultBatchLimit":      {DefaultBatchLimit, session.DefaultBatchLimit},
		"DefaultPauseMin":        {DefaultPauseMin, session.DefaultPauseMin},
		"DefaultPauseMax":        {DefaultPauseMax, session.DefaultPauseMax},
		"DefaultProbeLimit":      {DefaultProbeLimit, session.DefaultProbeLimit},
		"DefaultCallLimit":       {DefaultCallLimit, session.DefaultCallLimit},
		"GulmDoCB":               {GulmDoCB, session.GulmDoCB},
		"GulmTry":                {GulmTry, session.GulmTry},
		"GulmAny":                {GulmAny, session.GulmAny},
		"GulmNoExp":              {GulmNoExp, session.GulmNoExp},
		"GulmPriority":           {GulmPriority, session.GulmPriority},
		"GulmNoCallBacks":        {GulmNoCallBacks, session.GulmNoCallBacks},
		"DefaultCacheSize":       {DefaultCacheSize, session.DefaultCacheSize},
		"DefaultCacheIdle":       {DefaultCacheIdle, session.DefaultCacheIdle},
		"DefaultProbeEvery":      {DefaultProbeEvery, session.DefaultProbeEvery},
		"DefaultProbeTry":        {DefaultProbeTry, session.DefaultProbeTry},
		"DefaultProbeBound":      {DefaultProbeBound, session.DefaultProbeBound},
		"MaxOffset":              {MaxOffset, session.MaxOffset},
		"DefaultLockspace":       {DefaultLockspace, session.DefaultLockspace},
		"TokenVariable":          {TokenVariable, session.TokenVariable},
		"SlotVariable":           {SlotVariable, session.SlotVariable},
		"WaitRecovery":           {WaitRecovery, session.WaitRecovery},
		"WaitRestart":            {WaitRestart, session.WaitRestart},
		"WaitWithdrawn":          {WaitWithdrawn, session.WaitWithdrawn},
		"WaitWatchdog":           {WaitWatchdog, session.WaitWatchdog},
		"WaitLog":                {WaitLog, session.WaitLog},
		"WaitStorage":            {WaitStorage, session.WaitStorage},
		"WaitStorageUnknown":     {WaitStorageUnknown, session.WaitStorageUnknown},
		"DefaultWatchdogTimeout": {DefaultWatchdogTimeout, session.DefaultWatchdogTimeout},
	} {
		if !same(reflect.ValueOf(pair[0]), reflect.ValueOf(pair[1])) {
			t.Errorf("%s is %v, but %v in the engine", name, pair[0], pair[1])
		}
	}
}

// A handle would inherit the exported methods of a field that its engine embeds.
func TestHandles_InheritNoMethods(t *testing.T) {
	type (
		node      session.Node
		lockspace session.Lockspace
		lock      session.Lock
		mount     session.Mount
		gulm      session.Gulm
	)
	for _, handle := range []any{new(node), new(lockspace), new(lock), new(mount), new(gulm)} {
		for method := range reflect.TypeOf(handle).Methods() {
			t.Errorf("%T has the method %s", handle, method.Name)
		}
	}
}
