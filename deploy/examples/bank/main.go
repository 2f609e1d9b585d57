// Command bank keeps ten accounts in a file that several nodes share. store.md in the manual explains it.
//
//	bank FILE
//
// It reads these commands from standard input, and unmounts at its end:
//
//	transfer FROM TO AMOUNT
//	show     print all balances
//	crash    exit without unmounting, which gets the node fenced
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"lock_gulmd/client"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: bank FILE")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(path string) error {
	// An exit without a logout fences the node, so ordinary signals must not cause one.
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	d, err := openDisk(path)
	if err != nil {
		return err
	}
	node, err := client.Dial(ctx, client.Config{OnEnd: client.FenceNode, Locked: true})
	if err != nil {
		return err
	}
	s, err := mountStore(ctx, node, d)
	if err == nil {
		serve(ctx, s)
		err = s.unmount(context.Background())
	}
	return errors.Join(err, node.Logout(context.Background()))
}

// serve runs commands until the input or ctx ends.
func serve(ctx context.Context, s *store) {
	lines := make(chan string)
	go func() { // a read cannot be cancelled
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
		close(lines)
	}()
	for {
		select {
		case line, more := <-lines:
			if !more {
				return
			}
			if err := execute(ctx, s, line); err != nil {
				fmt.Println("error:", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func execute(ctx context.Context, s *store, line string) error {
	matches := func(format string, args ...any) bool {
		_, err := fmt.Sscanf(line+"\n", format+"\n", args...)
		return err == nil
	}
	var from, to uint8
	var amount uint32
	switch {
	case matches("transfer %d %d %d", &from, &to, &amount) && max(from, to) < accounts:
		if err := s.transfer(ctx, from, to, int64(amount)); err != nil {
			return err
		}
		fmt.Println("ok")
	case matches("show"):
		balances, err := s.balances(ctx)
		if err != nil {
			return err
		}
		fmt.Println(balances)
	case matches("crash"):
		os.Exit(1)
	default:
		return fmt.Errorf("%q: want transfer FROM TO AMOUNT, show or crash, with accounts from 0 to %d", line, accounts-1)
	}
	return nil
}
