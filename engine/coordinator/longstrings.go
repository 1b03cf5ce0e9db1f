package coordinator

import (
	"math"
	"strings"
)

// stringBytesMax is the length of the longest string in a record or a response. kmsg encodes a record with a longer
// string as nil, which is a tombstone, so a shard must never hold such a string. Package kafka refuses it in a request.
const stringBytesMax = math.MaxInt16

// shorten cuts s to at most n bytes, and does not split a character.
func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

// errorMessage returns a text as the error message of a response. The text may repeat a long string of the request.
func errorMessage(text string) *string { return new(shorten(text, stringBytesMax)) }

// shortenStrings cuts each string of a loaded member to stringBytesMax. An older dyno accepted longer strings, and JSON
// replaces each byte that is not valid UTF-8 with three bytes.
func (v *savedConsumer) shortenStrings() {
	cut := func(s *string) { *s = shorten(*s, stringBytesMax) }
	cut(&v.Rack)
	cut(&v.Client.ID)
	cut(&v.Regex)
	if v.Instance != nil {
		cut(v.Instance)
	}
	for i := range v.Names {
		cut(&v.Names[i])
	}
	if v.Classic != nil {
		for i := range v.Classic.Protocols {
			cut(&v.Classic.Protocols[i].Name)
		}
	}
}
