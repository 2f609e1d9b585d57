package servertest

import "lock_gulmd/server/internal/console"

// Types of package console.
type (
	ConsolePicture = console.Picture
	ConsolePlace   = console.Place
)
