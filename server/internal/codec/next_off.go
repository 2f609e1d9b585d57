//go:build !nextlevel

package codec

// Newest is the level of this program. It knows the commands, the fields and the settings of
// all levels up to that one.
const Newest = newest

func nextCommand() commandType { return commandType{} }
