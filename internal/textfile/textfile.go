// Package textfile reads user-supplied files, such as settings, workloads, waivers, certificates and passwords. It
// tolerates the encodings and line endings that editors, spreadsheets and Windows produce. It does not interpret the
// contents.
//
// The function Text accepts UTF-8 and UTF-16, with or without a byte-order mark, and any line endings. It rejects all
// other encodings, because they are ambiguous: the same byte means different characters in Windows-1252 and Latin-2.
// Parse reads YAML into structs whose tags also document the keys. Secret reads a password. Certificates and KeyPair
// read PEM files. WriteWhole replaces a file atomically.
//
// Read next: yaml.go, then decode.go.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrEncoding means that a file is not UTF-8 or UTF-16 text.
var ErrEncoding = errors.New("not saved as UTF-8")

// byteOrderMark is U+FEFF. It normally starts a file, but it can also occur in the middle if files were concatenated.
const byteOrderMark = "\uFEFF"

// Text decodes a file, converts its line endings to \n and removes byte-order marks. It returns ErrEncoding, with the
// line and the cause, if it cannot decode the file.
func Text(raw []byte) (string, error) {
	text, err := decodeText(raw)
	if err != nil {
		return "", err
	}
	text = strings.ReplaceAll(text, byteOrderMark, "")
	text = strings.ReplaceAll(text, "\r\n", "\n")
	return strings.TrimRight(strings.ReplaceAll(text, "\r", "\n"), "\x1a"), nil // Ctrl-Z ends a DOS file
}

func decodeText(raw []byte) (string, error) {
	switch order := detectUTF16(raw); {
	case bytes.HasPrefix(raw, []byte{0xFF, 0xFE, 0, 0}), bytes.HasPrefix(raw, []byte{0, 0, 0xFE, 0xFF}):
		return "", fmt.Errorf("%w: the file is UTF-32", ErrEncoding)
	case order != nil:
		return fromUTF16(raw, order)
	}
	for i, line := range bytes.Split(raw, []byte("\n")) {
		if bytes.IndexByte(line, 0) >= 0 {
			return "", fmt.Errorf("%w: line %d contains a zero byte, so this is not a text file", ErrEncoding, i+1)
		}
		for at := 0; at < len(line); {
			r, size := utf8.DecodeRune(line[at:])
			if r == utf8.RuneError && size == 1 {
				return "", fmt.Errorf("%w: line %d contains the byte 0x%02X from another encoding, "+
					"such as Windows-1252; save the file again as UTF-8", ErrEncoding, i+1, line[at])
			}
			at += size
		}
	}
	return string(raw), nil
}

// detectUTF16 returns the byte order of UTF-16 text, or nil for other data. Without a byte-order mark, it decides by
// counting zero bytes. In UTF-16, every second byte of Latin text is zero, whereas UTF-8 text has no zero bytes.
func detectUTF16(raw []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(raw, []byte{0xFF, 0xFE}):
		return binary.LittleEndian
	case bytes.HasPrefix(raw, []byte{0xFE, 0xFF}):
		return binary.BigEndian
	}
	var zeros [2]int
	for i, b := range raw {
		if b == 0 {
			zeros[i%2]++
		}
	}
	switch half := (len(raw) + 3) / 4; {
	case zeros[0] == 0 && zeros[1] >= half:
		return binary.LittleEndian
	case zeros[1] == 0 && zeros[0] >= half:
		return binary.BigEndian
	}
	return nil
}

func fromUTF16(raw []byte, order binary.ByteOrder) (string, error) {
	if len(raw)%2 != 0 {
		return "", fmt.Errorf("%w: the file is UTF-16 and ends in the middle of a character", ErrEncoding)
	}
	units := make([]uint16, len(raw)/2)
	for i := range units {
		units[i] = order.Uint16(raw[2*i:])
	}
	text := string(utf16.Decode(units))
	if at := strings.IndexAny(text, "\x00\uFFFD"); at >= 0 {
		line := 1 + strings.Count(text[:at], "\n")
		return "", fmt.Errorf("%w: the file looks like UTF-16, but line %d is invalid", ErrEncoding, line)
	}
	return text, nil
}

// Read reads a file and decodes it with Text.
func Read(path string) (string, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	text, err := Text(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// Secret reads a password or token that is the only content of its file. It strips line endings around the secret. It
// also strips spaces before the line ending, because `echo secret > file` writes such a space on Windows. A file
// without a line ending is used unchanged. Errors contain neither the path nor the content, because users sometimes
// pass the secret itself as the path.
func Secret(path string) (string, error) {
	secret, _, err := TrimmedSecret(path)
	return secret, err
}

// TrimmedSecret is like Secret, and also reports whether it has stripped spaces.
func TrimmedSecret(path string) (secret string, trimmed bool, err error) {
	raw, err := os.ReadFile(path)
	if at := (*os.PathError)(nil); errors.As(err, &at) {
		return "", false, at.Err
	} else if err != nil {
		return "", false, err
	}
	text, err := Text(raw)
	if err != nil {
		return "", false, ErrEncoding // omit the cause, which contains a byte of the secret
	}
	text = strings.TrimLeft(text, "\n")
	line, rest, ended := strings.Cut(text, "\n")
	secret = line
	if ended {
		secret = strings.TrimRight(secret, " \t")
	}
	switch {
	case strings.TrimSpace(secret) == "":
		return "", false, errors.New("the file is empty")
	case strings.TrimSpace(rest) != "":
		return "", false, errors.New("the file has several lines: want only the secret")
	}
	return secret, secret != line, nil
}

// WriteWhole replaces a file atomically and durably. After a crash or a power failure, the file has either its old or
// its new contents.
func WriteWhole(path string, text []byte) error {
	draft := path + ".new" // overwrites any temporary file left by an earlier crash
	f, err := os.Create(draft)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(draft, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(draft))
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
