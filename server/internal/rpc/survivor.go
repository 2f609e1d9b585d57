package rpc

import (
	"strconv"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state/reason"
)

// A login with the boot ID of a machine whose power was cut shows that the fence has failed, unless it was sent before the fence
// and the network has delayed it. So the master first refuses it with a number that nobody could know before the fence. Only
// a login that repeats this number raises the alarm.

// longestLoginDelay ends the doubt for a client that never repeats the number.
const longestLoginDelay = 2 * time.Minute

// afterFence returns that number for a fenced incarnation; see gulmv1.LoginRequest.Replaces.
func afterFence(incarnation uint64) uint64 { return incarnation | 1<<62 }

// mayPredateFence returns state.Login.MayPredateFence for a login that names an incarnation in its field replaces.
func (e *Edge) mayPredateFence(node string, replaces uint64) bool {
	n := e.nodeState(node)
	isOld := n.Fence.Incarnation == n.Incarnation && n.Fence.Settled != 0 && time.Since(time.UnixMilli(n.Fence.Settled)) > longestLoginDelay
	return replaces != afterFence(n.Incarnation) && !isOld
}

// refuseLogin is loginRefused for a login that may have been sent before the node's fence.
func (e *Edge) refuseLogin(t *master.Term, node string, why reason.Reason) error {
	n := e.nodeState(node)
	if why != reason.FenceLied || n.Fence.Lied {
		return e.loginRefused(t, node, why)
	}
	err := gulmerr.New(gulmerr.ErrNotFenced, "node %s: its power was reported as cut, and this login may be older than that: repeat it", node)
	err.Meta = map[string]string{gulmerr.MetaIncarnation: strconv.FormatUint(afterFence(n.Incarnation), 10)}
	return err
}
