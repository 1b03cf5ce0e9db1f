package cell

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// pattern generates payloads that are cheap to produce, incompressible and reproducible by the verifier. All records
// with the same seed share one random body, and each record has its number stamped into every page. The measured loop
// therefore computes no checksums, and verification can still compare every byte.
type pattern struct {
	seed uint64
	body []byte
}

const (
	stampBytes  = 16 // size of the record number and the seed that are written into each page
	patternPage = 4 << 10
)

func newPattern(seed uint64, bytes int) *pattern {
	body := make([]byte, max(bytes, stampBytes))
	r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24), 'd', 'y', 'n', 'o'})
	_, _ = r.Read(body) // never fails
	return &pattern{seed: seed, body: body}
}

// stamp writes the record number into buf, which must already contain the body.
func (p *pattern) stamp(buf []byte, number uint64) {
	for at := 0; at+stampBytes <= len(buf); at += patternPage {
		binary.LittleEndian.PutUint64(buf[at:], number)
		binary.LittleEndian.PutUint64(buf[at+8:], p.seed)
	}
}

// record appends the record with the given number to buf.
func (p *pattern) record(buf []byte, number uint64) []byte {
	at := len(buf)
	buf = append(buf, p.body...)
	p.stamp(buf[at:], number)
	return buf
}

// number checks every byte of a record and returns its number.
func (p *pattern) number(got []byte) (uint64, error) {
	if len(got) != len(p.body) {
		return 0, fmt.Errorf("wrong record length: wrote %d bytes, read back %d", len(p.body), len(got))
	}
	n := binary.LittleEndian.Uint64(got)
	for at := 0; at < len(got); at += patternPage {
		end := min(at+patternPage, len(got))
		from := at
		if at+stampBytes <= len(got) {
			from = at + stampBytes
			if binary.LittleEndian.Uint64(got[at:]) != n || binary.LittleEndian.Uint64(got[at+8:]) != p.seed {
				return 0, fmt.Errorf("record %d contains a page of another record at byte %d", n, at)
			}
		}
		if string(got[from:end]) != string(p.body[from:end]) {
			return 0, fmt.Errorf("record %d is corrupt after byte %d", n, from)
		}
	}
	return n, nil
}
