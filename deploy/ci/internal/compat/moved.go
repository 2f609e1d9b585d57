package main

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// moves are the types of a package that have gone to another one and left an alias. No application notices that, but
// apidiff reports each use of such a type as changed, and no longer looks inside it.
type moves struct {
	old, now *types.Package
	// names has the name of each alias, by the full name of the type that it stands for.
	names map[string]string
}

var (
	changedType = regexp.MustCompile(`^\S+: changed from (.*) to (.*)$`)
	typeName    = regexp.MustCompile(`\w[\w./-]*`)
)

func movesOf(old, now *types.Package) moves {
	m := moves{old: old, now: now, names: map[string]string{}}
	for _, name := range old.Scope().Names() {
		before, wasType := old.Scope().Lookup(name).(*types.TypeName)
		after, isType := now.Scope().Lookup(name).(*types.TypeName)
		if !wasType || !isType || !before.Exported() {
			continue
		}
		target, isNamed := types.Unalias(after.Type()).(*types.Named)
		if !isNamed || target.Obj().Pkg() == now {
			continue
		}
		// A release may have the alias already. If its target is internal, no other comparison covers that.
		if !before.IsAlias() || strings.Contains(target.String(), "/internal/") {
			m.names[target.String()] = name
		}
	}
	return m
}

// underOldNames writes the moved types in a text as the package used to.
func (m moves) underOldNames(text string) string {
	return typeName.ReplaceAllStringFunc(text, func(word string) string {
		if name, moved := m.names[word]; moved {
			return name
		}
		return word
	})
}

// explain reports whether a message of apidiff only says that a type has moved.
func (m moves) explain(message string) bool {
	match := changedType.FindStringSubmatch(message)
	if match == nil || match[1] != m.underOldNames(match[2]) {
		return false
	}
	moved := slices.Collect(maps.Values(m.names))
	return slices.ContainsFunc(typeName.FindAllString(match[1], -1), func(word string) bool { return slices.Contains(moved, word) })
}

// breaks returns what apidiff would have found in the moved types and their constants.
func (m moves) breaks() []string {
	var breaks []string
	for _, name := range slices.Sorted(maps.Values(m.names)) {
		old := types.Unalias(m.old.Scope().Lookup(name).Type())
		before, after := m.members(m.old, old), m.members(m.now, types.Unalias(m.now.Scope().Lookup(name).Type()))
		for _, member := range slices.Sorted(maps.Keys(before)) {
			if now, kept := after[member]; !kept {
				breaks = append(breaks, fmt.Sprintf("%s%s: removed", name, member))
			} else if now != before[member] {
				breaks = append(breaks, fmt.Sprintf("%s%s: changed from %s to %s", name, member, before[member], now))
			}
		}
		breaks = append(breaks, m.changedConstants(old)...)
	}
	return breaks
}

// members describes all that an application can use of a type. The keys follow its name in a message.
func (m moves) members(pkg *types.Package, t types.Type) map[string]string {
	describe := func(t types.Type) string { return m.underOldNames(types.TypeString(t, types.RelativeTo(pkg))) }
	all := map[string]string{}
	if types.Comparable(t) {
		all[" (comparable)"] = ""
	}
	if fields, ok := t.Underlying().(*types.Struct); ok {
		for _, field := range exportedFields(fields) {
			all["."+field.Name()] = describe(field.Type())
		}
	} else {
		all[""] = describe(t.Underlying())
	}
	for label, receiver := range map[string]types.Type{"": t, " (of a pointer)": types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if method.Obj().Exported() {
				all["."+method.Obj().Name()+label] = describe(method.Type())
			}
		}
	}
	return all
}

// exportedFields returns those of a struct, with those that it gets from embedded structs which have no exported name.
func exportedFields(s *types.Struct) []*types.Var {
	var all []*types.Var
	for field := range s.Fields() {
		if field.Exported() {
			all = append(all, field)
		} else if inner, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			all = append(all, exportedFields(inner)...)
		}
	}
	return all
}

// changedConstants names the constants of an old type that have other values now.
func (m moves) changedConstants(old types.Type) []string {
	var breaks []string
	for _, name := range m.old.Scope().Names() {
		before, was := m.old.Scope().Lookup(name).(*types.Const)
		after, is := m.now.Scope().Lookup(name).(*types.Const)
		if !was || !is || !before.Exported() || types.Unalias(before.Type()) != old {
			continue
		}
		if before.Val().Kind() != after.Val().Kind() || constant.Compare(before.Val(), token.NEQ, after.Val()) {
			breaks = append(breaks, fmt.Sprintf("%s: value changed from %s to %s", name, before.Val(), after.Val()))
		}
	}
	return breaks
}
