// Package lockstate is the state machine of one lock in the client. It is the only code that changes a lock's mode, token, status or value.
//
// Its inputs are methods: calls of the application, replies and events in log order (see order.go), and the decisions of the cache, of
// Recall and of grants that are declined after a loss of log entries. The owner of a Lock sends the requests and wakes the callers, as the outputs
// say. There is no goroutine, mutex or clock, so a test can try all orders of inputs against the servers' code.
//
// order.go passes on the results of a session's stream in log order.
//
// An event does not name its request, so it means something only in that order: it ends the call that is queued at that moment.
package lockstate
