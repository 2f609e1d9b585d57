package servertest

import "lock_gulmd/server/internal/console"

// ConsoleAnswer is a type of package console.
type ConsoleAnswer = console.Answer
