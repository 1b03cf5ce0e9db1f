package diagnosis

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// groupNameBytesMax limits the displayed length of a group's name, which a client may make 32 KiB long.
const groupNameBytesMax = 200

// displayName makes a group's name or a transactional id safe for JSON, metric labels and terminals. Clients may choose
// any bytes. An unusual name is quoted as in Go instead of being cleaned, so that different names stay different.
func displayName(name string) string {
	unusual := func(r rune) bool {
		printableASCII := ' ' <= r && r <= '~'
		return !printableASCII || r == '"' || r == '\\'
	}
	if name != "" && len(name)+len(`""`) <= groupNameBytesMax && !strings.ContainsFunc(name, unusual) {
		return name // without an allocation, because a scrape passes all groups
	}
	quoted := strconv.Quote(name)
	switch {
	case len(quoted) > groupNameBytesMax:
		return fmt.Sprintf("%.*s… (%08x)", groupNameBytesMax, quoted, crc32.ChecksumIEEE([]byte(name)))
	case name == "" || quoted[1:len(quoted)-1] != name:
		return quoted
	}
	return name
}
