package tool

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Escape sequences of a terminal.
const (
	otherScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l" // without autowrap, so that a long row takes one line
	ownScreen   = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	topLeft     = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// Live shows what draw writes, and again after each interval until ctx ends. Lines for which the terminal has no room are left
// out. Without a terminal it shows everything once. It ends with the first error of draw.
func Live(ctx context.Context, w io.Writer, interval time.Duration, draw func(io.Writer) error) error {
	file, ok := Verbatim(w).(*os.File)
	if !ok {
		return draw(w)
	}
	if _, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ); err != nil {
		return draw(w)
	}

	if _, err := io.WriteString(file, otherScreen); err != nil {
		return err
	}
	defer io.WriteString(file, ownScreen)
	for {
		var text strings.Builder
		frame := NewScreen(file) // its size may have changed
		frame.out = &text
		if err := draw(frame); err != nil || ctx.Err() != nil {
			return err
		}
		rows := 24
		if size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ); err == nil && size.Row > 0 {
			rows = int(size.Row)
		}
		lines := strings.Split(strings.TrimRight(text.String(), "\n"), "\n")
		picture := strings.Join(lines[:min(len(lines), rows)], "\r\n"+clearLine) // cleared afterwards, a full line would lose its end
		if _, err := io.WriteString(file, topLeft+clearLine+picture+clearBelow); err != nil {
			return err
		}
		if !pause(ctx, interval) {
			return nil
		}
	}
}
