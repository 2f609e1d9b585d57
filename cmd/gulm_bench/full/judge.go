package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"lock_gulmd/cmd/internal/dev/bench"
)

// judgeLimit bounds the search for an order.
const judgeLimit = 5 * time.Minute

// table is the state of one lock.
type table struct {
	holders string // numbers of the callers, each with "r" or "w" before it
	value   uint64 // in the value block
	// newest is the greatest token of all grants, exclusive that of exclusive ones.
	newest, exclusive uint64
}

// holder returns how an operation's caller stands in table.holders.
func holder(o bench.Operation) string {
	if o.Shared {
		return fmt.Sprintf("r%d ", o.Caller)
	}
	return fmt.Sprintf("w%d ", o.Caller)
}

// step returns whether a table of locks could have answered like this in the state t, and the state that follows.
func (t table) step(o bench.Operation) (bool, table) {
	switch {
	case o.Refused:
		return t.holders != "", t
	case o.Do == "unlock":
		if !strings.Contains(t.holders, holder(o)) {
			return false, t
		}
		t.holders = strings.Replace(t.holders, holder(o), "", 1)
		if !o.Shared {
			t.value = o.Value
		}
		return true, t
	}

	free, oldest := t.holders == "", t.newest
	if o.Shared {
		free, oldest = !strings.Contains(t.holders, "w"), t.exclusive
	}
	// A lock that stayed with its node keeps its token, so equal ones are right.
	if !free || o.Token < oldest || o.HasValue && o.Value != t.value {
		return false, t
	}
	t.newest = max(t.newest, o.Token)
	if !o.Shared {
		t.exclusive = t.newest
	}
	holders := append(strings.SplitAfter(t.holders, " "), holder(o))
	slices.Sort(holders) // the order makes no difference
	t.holders = strings.Join(holders, "")
	return true, t
}

// model is a table of locks as porcupine needs it.
func model() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			locks := map[string][]porcupine.Operation{}
			for _, o := range history {
				name := o.Input.(bench.Operation).Lock
				locks[name] = append(locks[name], o)
			}
			return slices.Collect(maps.Values(locks))
		},
		Init: func() any { return table{} },
		Step: func(state, input, _ any) (bool, any) { return state.(table).step(input.(bench.Operation)) },
		DescribeOperation: func(input, _ any) string {
			o := input.(bench.Operation)
			return fmt.Sprintf("%s %s: refused %v, shared %v, token %d, value %d", o.Do, o.Lock, o.Refused, o.Shared, o.Token, o.Value)
		},
	}
}

// judge is bench.Extras.Judge.
func judge(history []bench.Operation, picture string) error {
	operations := make([]porcupine.Operation, len(history))
	for i, o := range history {
		operations[i] = porcupine.Operation{ClientId: o.Caller, Input: o, Call: o.Start, Return: o.End}
	}
	result, info := porcupine.CheckOperationsVerbose(model(), operations, judgeLimit)
	if picture != "" {
		if err := porcupine.VisualizePath(model(), info, picture); err != nil {
			return err
		}
	}
	switch result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return errors.New("no verdict within the time limit: record for a shorter time")
	}
	return fmt.Errorf("the history is not linearizable: %w", bench.ErrWrong)
}
