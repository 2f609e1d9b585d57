// Package locks holds, converts and keeps the locks of one session. It owns their table, the cache, the places in the servers' queues and the
// goroutine of the callbacks. A [Claim] is what the node holds or requests, and a [Lock] is what one caller has of that.
//
// It calls packages core, stream and lockstate, and works under the session's mutex. It reaches the packages above only through
// [Rules] and the functions in [Options]. Its exported calls are documented in full in package client.
//
// With a cache, three modes describe a claim: that of the servers, that of its caller, and the one that is owed to OnGiveBack. The first
// covers the others, and its surplus lets reads between writes cost no message. Requests with an owner always go to the servers, so their
// search for deadlocks need not know who uses a kept lock.
package locks
