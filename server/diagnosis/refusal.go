package diagnosis

import "strings"

// The fixed parts of a sentence in StatusReply.refusals. Tools of other releases look for them too.
const (
	refusalPrefix    = "lock servers "
	refusalSeparator = " refuse each other: "
)

// RefusalText returns the sentence of StatusReply.refusals for two servers. It is the same in either order.
func RefusalText(a, b, why string) string {
	return refusalPrefix + min(a, b) + " and " + max(a, b) + refusalSeparator + why
}

// cutRefusal splits a RefusalText into "A and B" and the reason. It returns false for another text.
func cutRefusal(text string) (pair, why string, ok bool) {
	return strings.Cut(strings.TrimPrefix(text, refusalPrefix), refusalSeparator)
}
