package main

import (
	"errors"
	"fmt"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// whyNot returns briefly why there is no answer of a server.
func whyNot(err error) string {
	var lost *tool.Unreachable
	if errors.As(err, &lost) {
		return "unreachable: " + tool.Line(lost.Why.Error())
	}
	return "no status: " + tool.Line(err.Error())
}

// stateOfNode does not call a node logged in whose expiry is overdue.
func stateOfNode(n *gulmv1.Node) string {
	if diagnosis.IsSilent(n) {
		return "silent"
	}
	return tool.StateOfNode(n)
}

func hexDigest(d uint64) string { return fmt.Sprintf("%016x", d) }

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}
