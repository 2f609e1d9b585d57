package slab

import (
	"slices"
	"strings"
)

// Groups lists numbers by name. It is sorted by name, and nil if empty, so equal contents make equal values.
type Groups[N uint32 | uint64] []Group[N]

// Group is the numbers of one name, ascending. There is at least one.
type Group[N uint32 | uint64] struct {
	Name    string
	Numbers []N
}

func (g *Groups[N]) find(name string) (int, bool) {
	return slices.BinarySearchFunc(*g, name, func(x Group[N], name string) int { return strings.Compare(x.Name, name) })
}

// Of returns the numbers of a name, for reading only, until the next change.
func (g *Groups[N]) Of(name string) []N {
	if i, ok := g.find(name); ok {
		return (*g)[i].Numbers
	}
	return nil
}

// Add adds a number that is greater than all others of the name.
func (g *Groups[N]) Add(name string, n N) {
	i, ok := g.find(name)
	if !ok {
		*g = slices.Insert(*g, i, Group[N]{Name: name})
	}
	(*g)[i].Numbers = append((*g)[i].Numbers, n)
}

// Remove removes a number that the name has.
func (g *Groups[N]) Remove(name string, n N) {
	i, _ := g.find(name)
	x := &(*g)[i]
	switch at, _ := slices.BinarySearch(x.Numbers, n); {
	case at > 0:
		x.Numbers = slices.Delete(x.Numbers, at, at+1)
	case len(x.Numbers) > 1:
		x.Numbers = x.Numbers[1:] // removing all in order moves nothing
	case len(*g) > 1:
		*g = slices.Delete(*g, i, i+1)
	default:
		*g = nil
	}
}

// Clone returns an independent copy.
func (g *Groups[N]) Clone() Groups[N] {
	c := slices.Clone(*g)
	for i := range c {
		c[i].Numbers = slices.Clone(c[i].Numbers)
	}
	return c
}
