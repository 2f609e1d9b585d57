package host

import "strings"

// Mount is a line of /proc/PID/mountinfo.
type Mount struct {
	// Device has the major and minor number, such as 8:16.
	Device string
	// Root is the directory of the file system that is mounted, and Point is where.
	Root, Point string
	// Type is that of the file system, and Source is usually the path of its disk. They are "" if the line lacks them.
	Type, Source string
}

// Mounts returns the lines of a mountinfo file, with their paths unescaped. It skips those without a mount point.
func Mounts(mountinfo string) []Mount {
	const device, root, point = 2, 3, 4
	var mounts []Mount
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ") // which ends a varying number of optional fields
		head, tail := strings.FieldsFunc(before, isSeparator), strings.FieldsFunc(after, isSeparator)
		if len(head) <= point {
			continue
		}
		m := Mount{Device: head[device], Root: UnescapeMount(head[root]), Point: UnescapeMount(head[point])}
		if len(tail) > 0 {
			m.Type = tail[0]
		}
		if len(tail) > 1 {
			m.Source = UnescapeMount(tail[1])
		}
		mounts = append(mounts, m)
	}
	return mounts
}

// isSeparator is false for other white space, such as a no-break space: the kernel does not escape that in a path.
func isSeparator(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }

var escapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// UnescapeMount decodes a path of mountinfo or /etc/fstab, which have octal codes for the characters that separate fields.
func UnescapeMount(path string) string { return escapes.Replace(path) }

// ProcValue returns the value of the first line "key: value" in a file such as status or fdinfo, "" if there is none.
func ProcValue(text, key string) string {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, key+":"); ok {
			return strings.TrimSpace(rest)
		}
	}
	return ""
}

// StatFields splits a stat file of a process or thread. The indexes are the field numbers of proc(5), so 0 is unused and 2 is
// the name, without its brackets. It returns nil if the text has no name.
func StatFields(stat string) []string {
	begin, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')') // the name may have any character
	if begin < 0 || end < begin {
		return nil
	}
	return append([]string{"", strings.TrimSpace(stat[:begin]), stat[begin+1 : end]}, strings.Fields(stat[end+1:])...)
}
