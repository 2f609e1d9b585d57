// Application is built in the source tree of a release by record.sh, and runs in the operator's directory:
//
//	application NODE SERVER keep NAME   writes NAME to the value block of the lock NAME, and logs out
//	application NODE SERVER churn       writes enough log entries for a snapshot, and logs out
//	application NODE SERVER hold        takes a lock and a byte range, prints the lock's token, and exits without a logout
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"lock_gulmd/client"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func main() {
	ctx, name := context.Background(), os.Args[1]
	node := must(client.Dial(ctx, client.Config{
		Cluster: "farm", Node: name, Servers: os.Args[2:3], BootID: "first boot of " + name, Container: new(bool),
		TLS: must(client.TLSFiles("node-"+name+".pem", "node-"+name+".key", "ca.pem")),
	}))
	space := must(node.Join(ctx, "app", client.JoinOptions{KeepValues: true}))
	switch os.Args[3] {
	case "keep":
		l := must(space.Lock(ctx, os.Args[4], client.EX))
		l.SetValue([]byte(os.Args[4]))
		check(l.UnlockWait(ctx, client.Value))
	case "churn":
		for range 150 {
			check(must(space.Lock(ctx, "busy", client.EX)).UnlockWait(ctx))
		}
	case "hold":
		must(space.RangeLock(ctx, "file", client.Range{Owner: 1, Start: 10, End: 19, Kind: client.RangeWrite}))
		fmt.Println(must(space.Lock(ctx, "retained", client.EX)).Token())
		return
	}
	check(node.Logout(ctx))
}
