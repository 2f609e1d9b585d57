// Package core delivers the requests of one session once, and their results in log order. It owns the session's mutex, the pipeline,
// the log position that the session has seen, the numbers of requests, the joined lockspaces with their leases, and the final error.
//
// It does not know what a request is about. It calls the packages below it (stream, route, live, lockstate and logpos), and reaches those
// above only through [Owner], [SpaceOwner], [Tap] and the function Done of each request.
//
// All parts of a session share [Session.Mu], so that a change of state and its request are one step. A function whose comment says
// "The mutex is held" must not block.
package core
