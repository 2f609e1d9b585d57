package jobtree

import (
	"bytes"
	"errors"
	"os"
	"syscall"
)

// ExecFile is syscall.Exec, but runs a script without "#!" with sh, as execvp(3) does.
func ExecFile(path string, argv, env []string) error {
	err := syscall.Exec(path, argv, env)
	if !errors.Is(err, syscall.ENOEXEC) || !isText(path) {
		return err
	}
	return syscall.Exec("/bin/sh", append([]string{"sh", "--", path}, argv[1:]...), env)
}

// isText reports whether the first line of a file has no NUL byte. sh must not be given a binary for another CPU.
func isText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := f.Read(head) // an empty file is a script
	line, _, _ := bytes.Cut(head[:n], []byte("\n"))
	return !bytes.Contains(line, []byte{0})
}
