package tool

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// maxAnswer is how many bytes of an answer count.
const maxAnswer = 4096

// AskLine asks the operator a question and returns the answer, "" if stdin is at its end. What follows the
// line is left for the next question.
func AskLine(stdin io.Reader, w io.Writer, question string) (string, error) {
	line, err := ask(stdin, w, question)
	return strings.TrimSpace(line), err
}

func ask(stdin io.Reader, w io.Writer, question string) (string, error) {
	fmt.Fprint(w, question)
	line, err := readLine(stdin)
	if err != nil {
		fmt.Fprintln(w) // no line feed was typed
	} else if s, ok := w.(*Screen); ok {
		s.column = 0
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read the answer: %w", err)
	}
	return line, nil
}

// AskSecret does the same, and a terminal does not show what is typed. Spaces are part of the answer.
func AskSecret(stdin io.Reader, w io.Writer, question string) (string, error) {
	defer hideTyping(stdin, w)()
	line, err := ask(stdin, w, question)
	if len(line) >= maxAnswer {
		return "", Usage("the answer has %d bytes or more", maxAnswer)
	}
	if strings.Contains(line, "\ufffd") { // it stands for bytes that were lost
		return "", Usage("the answer is not text in UTF-8")
	}
	return strings.TrimSuffix(line, "\r"), err
}

// readLine returns the text up to the next line feed, and reads no byte after it.
func readLine(r io.Reader) (line string, err error) {
	var data []byte
	next := make([]byte, 1)
	for ended := false; !ended && len(line) < maxAnswer; {
		if _, err := io.ReadFull(r, next); err != nil {
			return line, err
		}
		data = append(data, next[0])
		line, ended = strings.CutSuffix(string(host.DecodeText(data)), "\n")
	}
	return line, nil
}

// hideTyping makes a terminal hide what is typed, until the returned function is called.
func hideTyping(stdin io.Reader, w io.Writer) (show func()) {
	file, ok := stdin.(*os.File)
	if !ok {
		return func() {}
	}
	fd := int(file.Fd())
	shown, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return func() {} // no terminal
	}
	hidden := *shown
	hidden.Lflag &^= unix.ECHO
	_ = unix.IoctlSetTermios(fd, unix.TCSETS, &hidden)
	return func() {
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, shown)
		fmt.Fprintln(w) // that of the operator was hidden, too
	}
}
