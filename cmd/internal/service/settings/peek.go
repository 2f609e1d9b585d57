package settings

// Peek fills in keys from a daemon's file, for another program: flags, variables, other keys and wrong values are ignored. A
// missing file sets nothing. The error is that of a file that cannot be read or is not TOML.
func Peek(path string, keys []Key) error {
	root, err := readFile(path, false)
	if err != nil {
		return err
	}
	l := &Loader{Path: path, Converts: true}
	values := l.match(path, root, keys)
	for _, k := range keys {
		if v := values[k.Name]; v != nil {
			l.set(path, k, v)
		}
	}
	return nil
}
