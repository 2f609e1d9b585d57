package text

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// fullWidthSpace is the ordinary space of Chinese and Japanese text. Unlike the other spaces of Unicode, it cannot pass for a blank.
const fullWidthSpace = '\u3000'

// ReplaceUnprintable replaces each character of s that could drive a terminal, reorder the text around it or hide in it, and each
// byte that is not UTF-8. It is the one place that says which these are.
func ReplaceUnprintable(s string, by func(char string) string) string {
	var out strings.Builder
	copied := 0
	for i := 0; i < len(s); {
		if ' ' <= s[i] && s[i] <= '~' { // most text, which needs no tables
			i++
			continue
		}
		r, width := utf8.DecodeRuneInString(s[i:])
		visible := unicode.IsPrint(r) || r == fullWidthSpace
		if !visible || r == utf8.RuneError && width == 1 {
			out.WriteString(s[copied:i])
			out.WriteString(by(s[i : i+width]))
			copied = i + width
		}
		i += width
	}
	if copied == 0 {
		return s
	}
	return out.String() + s[copied:]
}

// IsPrintable reports whether s is valid UTF-8 without control characters, bidirectional controls and invisible characters.
func IsPrintable(s string) bool { return ReplaceUnprintable(s, goEscape) == s }

// goEscape writes a character as Go does, such as \x1b or \u202e.
func goEscape(char string) string { return strings.Trim(strconv.Quote(char), `"`) }

// EscapeLines escapes the unprintable characters of s other than line feeds and tabs.
func EscapeLines(s string) string {
	return ReplaceUnprintable(s, func(char string) string {
		if char == "\n" || char == "\t" {
			return char
		}
		return goEscape(char)
	})
}

// EscapeLine escapes the unprintable characters of s. Line feeds and tabs become spaces.
func EscapeLine(s string) string {
	return ReplaceUnprintable(s, func(char string) string {
		if char == "\n" || char == "\t" {
			return " "
		}
		return goEscape(char)
	})
}

// EscapeJSON returns encoded JSON with its unprintable characters written as \uXXXX, so that it can be read in a terminal. The values
// stay the same.
func EscapeJSON(encoded []byte) []byte {
	return []byte(ReplaceUnprintable(string(encoded), func(char string) string {
		if char[0] < ' ' {
			return char // white space between values; the encoder has escaped those in strings
		}
		escaped := ""
		for _, unit := range utf16.Encode([]rune(char)) {
			escaped += fmt.Sprintf(`\u%04x`, unit)
		}
		return escaped
	}))
}

// JSONWriter applies JSON to what is written to w. Each write must have whole characters, as those of a slog.JSONHandler do.
func JSONWriter(w io.Writer) io.Writer { return jsonWriter{w} }

type jsonWriter struct{ out io.Writer }

func (w jsonWriter) Write(encoded []byte) (int, error) {
	if _, err := w.out.Write(EscapeJSON(encoded)); err != nil {
		return 0, err
	}
	return len(encoded), nil
}
