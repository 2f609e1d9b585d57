// Package orders prints a line for each order that the seeded runtime fixes.
package orders

import (
	cryptorand "crypto/rand"
	"fmt"
	"maps"
	oldrand "math/rand"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"uuid"
)

func Test(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fmt.Println("goroutines:", goroutines())
		fmt.Println("select cases:", selectCases())
		fmt.Println("timers:", timers())
		fmt.Println("math/rand:", oldrand.Uint64())
		fmt.Println("math/rand/v2:", rand.Uint64())
		fmt.Println("crypto/rand:", cryptorand.Text())
		fmt.Println("uuid:", uuid.New())
		fmt.Println("int32 keys:", mapOrder(t, func(i int) int32 { return int32(i) }))
		fmt.Println("int64 keys:", mapOrder(t, func(i int) int64 { return int64(i) }))
		fmt.Println("string keys:", mapOrder(t, strconv.Itoa))
		fmt.Println("array keys:", mapOrder(t, func(i int) [3]int { return [3]int{i} }))
		fmt.Println("pointer keys:", mapOrder(t, func(i int) *int { return &i }))
		fmt.Println("channel keys:", mapOrder(t, func(int) chan int { return make(chan int) }))
		fmt.Println("any keys:", mapOrder(t, func(i int) any { return []any{i, &i}[i%2] }))
		fmt.Println("error keys:", mapOrder(t, func(i int) error { return fmt.Errorf("%d", i) }))
	})
}

var garbage []byte

// goroutines overflows the run queue of a processor, and allocates enough for the collector to run.
func goroutines() (order []int) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range 400 {
		wg.Go(func() {
			for range 4 {
				mu.Lock()
				order, garbage = append(order, i), make([]byte, 64<<10)
				mu.Unlock()
				time.Sleep(time.Second)
			}
		})
	}
	wg.Wait()
	return order
}

func selectCases() (order []int) {
	ready := make(chan int)
	close(ready)
	for range 100 {
		select {
		case <-ready:
			order = append(order, 0)
		case <-ready:
			order = append(order, 1)
		}
	}
	return order
}

func timers() (order []int) {
	for range 100 {
		select {
		case <-time.After(time.Second):
			order = append(order, 0)
		case <-time.After(time.Second):
			order = append(order, 1)
		}
	}
	return order
}

// mapOrder also checks that a map finds its entries after it has grown.
func mapOrder[K comparable](t *testing.T, key func(int) K) []int {
	m, keys := map[K]int{}, []K{}
	for i := range 1500 {
		keys = append(keys, key(i))
		m[keys[i]] = i
	}
	for i := 0; i < len(keys); i += 3 {
		delete(m, keys[i])
	}
	for i, k := range keys {
		if _, found := m[k]; found == (i%3 == 0) {
			t.Fatalf("key %d of type %T: found is %v", i, k, found)
		}
	}
	return slices.Collect(maps.Values(m))
}
