package job

import "runtime"

// CallerIsPanic reports whether the calling function was itself deferred, and is being run by a panic. Unlike recover, it leaves the panic
// and its stack trace as they are.
func CallerIsPanic() bool {
	pc, _, _, ok := runtime.Caller(2)
	return ok && runtime.FuncForPC(pc).Name() == "runtime.gopanic"
}
