package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"lock_gulmd/client"
)

// The leader passes its token on with each order. A receiver rejects an order whose token is smaller than the
// largest that it has seen: it comes from a former leader.
func ExampleLead() {
	newest := uint64(0)
	obey := func(order string, token uint64) error {
		if token < newest {
			return errors.New("order of a former leader")
		}
		newest = token
		fmt.Println(order)
		return nil
	}
	err := client.Lead(context.Background(), "scheduler", func(ctx context.Context, token uint64) error {
		return obey("start the nightly jobs", token) // a real one goes on until ctx ends
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: start the nightly jobs
}

// The leader announces its address, and a program on any node follows it.
func ExampleWatchLeader() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		serve := func(leading context.Context, _ uint64) error {
			<-leading.Done()
			return nil
		}
		if err := client.Lead(ctx, "database", serve, client.WithAnnounce("db1.example.com:5432")); ctx.Err() == nil {
			log.Fatal(err)
		}
	}()

	for leader, err := range client.WatchLeader(ctx, "database") {
		if err != nil {
			log.Print(err)
			return
		}
		if leader.Token != 0 {
			fmt.Println("connect to", leader.Value)
			break // a real follower stays in the loop, and reconnects when the token changes
		}
	}
	// Output: connect to db1.example.com:5432
}
