package servertest

import "lock_gulmd/server/internal/rpc"

// Functions and errors of package rpc.
var (
	RpcMessageToWire    = rpc.MessageToWire
	RpcMissed           = rpc.Missed
	RpcRequestsFromWire = rpc.RequestsFromWire
	RpcTimeoutsOf       = rpc.TimeoutsOf
)
