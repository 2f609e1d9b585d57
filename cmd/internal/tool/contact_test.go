package tool

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestWatchContact: servers that wait for the first bootstrap are no contact; those of earlier releases give no ID.
func TestWatchContact(t *testing.T) {
	answer := func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error { return nil }
	for reply, want := range map[any]bool{
		&gulmv1.StatusReply{Cluster: "farm"}:                            false,
		&gulmv1.LocateReply{Cluster: "farm"}:                            false,
		&gulmv1.StatusReply{ClusterId: "id"}:                            true,
		&gulmv1.LocateReply{ClusterId: "id"}:                            true,
		&gulmv1.StatusReply{AppliedIndex: 7}:                            true,
		&gulmv1.LocateReply{Master: &gulmv1.ServerAddress{Name: "lk1"}}: true,
	} {
		got := false
		c := &Cluster{env: &Env{OnContact: func(context.Context, *Cluster, Contact) { got = true }}}
		if err := c.watchContact(Server{})(t.Context(), "", nil, reply, nil, answer); err != nil || got != want {
			t.Errorf("%T %[1]v: contact is %v, %v", reply, got, err)
		}
	}
}
