// Package slab has the containers of the replicated state: records of a fixed size
// that are addressed by slot number instead of by pointer.
//
// Records hold no pointers, so the garbage collector has nothing to follow in a
// table of millions, and cloning a table copies one pointer per page.
//
//	Arena    a growing array of records with copy-on-write clones
//	Index    finds slots by hash
//	List     a doubly linked list through records of an arena
//	Tree     a balanced tree (AVL) through records of an arena
//	Ordered  a list in order of arrival whose members are found by key
//	Groups   lists numbers by name, such as the sessions of each node
//	Heap     gives out values in order
//	Sorter   sorts slots by key, to build an Index or lists in bulk
//
// Slot numbers depend on the history of a server. They must never decide an
// answer, an event or a digest.
package slab
