package transport

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"lock_gulmd/proto/timing"
)

func TestWithRetry_JitterStaysWithinPauseMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		retry, attempts := timing.ForRetry(timing.DefaultExpiry), make(chan time.Time, 10)
		conn, err := NewClient("127.0.0.1:1", grpc.WithTransportCredentials(insecure.NewCredentials()), WithRetry(retry),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				attempts <- time.Now()
				return nil, errors.New("no network")
			}))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Connect()
		last, longest := <-attempts, time.Duration(0)
		for range 200 {
			next := <-attempts
			last, longest = next, max(longest, next.Sub(last))
		}
		if longest > retry.PauseMax || longest < retry.PauseMax/2 {
			t.Errorf("longest pause %v, PauseMax %v", longest, retry.PauseMax)
		}
	})
}

func TestNewClient_AcceptsTheLargestReply(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		var size wrapperspb.Int64Value
		if err := s.RecvMsg(&size); err != nil {
			return err
		}
		const tagAndLength = 5
		return s.SendMsg(wrapperspb.Bytes(make([]byte, size.GetValue()-tagAndLength)))
	}))
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	conn, err := NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for size, want := range map[int64]codes.Code{MaxReply: codes.OK, MaxReply + 1: codes.ResourceExhausted} {
		if err := conn.Invoke(t.Context(), "/test/Reply", wrapperspb.Int64(size), &wrapperspb.BytesValue{}); status.Code(err) != want {
			t.Errorf("%d bytes: %v, want %v", size, err, want)
		}
	}
}
