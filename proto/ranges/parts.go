package ranges

// Parts returns the name of the file whose byte ranges are the parts of a GULM key. It begins with the key, so that a mask
// which matches the key matches the file; a longer mask may match only the file. A session that has parts also holds the key
// itself in CW, and a shared flock on the file, which together exclude the holders of the whole key.
func Parts(key string) string { return key + "\x00parts" }
