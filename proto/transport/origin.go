package transport

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// The keys of metadata.
const (
	allowedKey = "gulm-forward"
	serverKey  = "gulm-forwarded-by"
	callerKey  = "gulm-caller"
	addressKey = "gulm-address"
)

// AllowForwarding returns the options of a connection to a server that may forward its calls to the master.
func AllowForwarding() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(AllowForwardedCall(ctx), method, req, reply, conn, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(AllowForwardedCall(ctx), desc, conn, method, opts...)
		}),
	}
}

// AllowForwardedCall returns the context of a call that the server may forward to the master.
func AllowForwardedCall(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, allowedKey, "master")
}

// MayForward reports whether the caller lets the server forward a call.
func MayForward(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, allowedKey)) > 0
}

// Origin says where a forwarded call comes from.
type Origin struct {
	// Server is the lock server that forwards the call.
	Server string
	// Caller is whose certificate the server has checked, as in "node/fs01"; "" without certificates.
	Caller string
	// Address is that of the caller.
	Address string
}

// Add returns the context for the forwarded call.
func (o Origin) Add(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, serverKey, o.Server, callerKey, o.Caller, addressKey, o.Address)
}

// OriginOf returns the origin that the sender of a call claims, and false if the call was not forwarded.
func OriginOf(ctx context.Context) (o Origin, forwarded bool) {
	value := func(key string) string {
		if all := metadata.ValueFromIncomingContext(ctx, key); len(all) == 1 {
			return all[0]
		}
		return ""
	}
	forwarded = len(metadata.ValueFromIncomingContext(ctx, serverKey)) > 0
	return Origin{Server: value(serverKey), Caller: value(callerKey), Address: value(addressKey)}, forwarded
}
