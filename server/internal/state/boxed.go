package state

// Boxed is a list in a command that programs may compare with == or use as a map key, which a slice would forbid.
// Two lists that are not empty are equal only if one is a copy of the other.
type Boxed[T any] struct {
	// List is nil for an empty list.
	List *[]T
}

// Box returns a list of the items.
func Box[T any](items ...T) Boxed[T] {
	if len(items) == 0 {
		return Boxed[T]{}
	}
	return Boxed[T]{&items}
}

func (b *Boxed[T]) items() []T {
	if b.List == nil {
		return nil
	}
	return *b.List
}

// code passes the list to a function that writes or reads it.
func (b *Boxed[T]) code(field func(*[]T)) {
	if b.List != nil {
		field(b.List)
		return
	}
	var read []T
	if field(&read); len(read) > 0 {
		b.List = &read
	}
}
