package transport

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// relayKey is the key of the metadata that names a lock server. It is binary because an address can be any text.
const relayKey = "gulm-relay-to-bin"

// RelayTo returns the context for queries that a node daemon is to relay to the lock server at address.
func RelayTo(ctx context.Context, address string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, relayKey, address)
}

// RelayTarget returns the address that the caller has given to RelayTo, "" for none.
func RelayTarget(ctx context.Context) string {
	if all := metadata.ValueFromIncomingContext(ctx, relayKey); len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}
