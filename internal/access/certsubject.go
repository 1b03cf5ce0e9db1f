package access

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// javaKeywords lists the only attributes of a subject that Java prints by name.
var javaKeywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O",
	"2.5.4.11": "OU", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// goKeywordTypes lists the only attributes of a subject that Go prints by name.
var goKeywordTypes = []string{
	"2.5.4.3", "2.5.4.5", "2.5.4.6", "2.5.4.7", "2.5.4.8", "2.5.4.9", "2.5.4.10", "2.5.4.11", "2.5.4.17",
}

// attributeSET is one part of a subject. The suffix of its name makes package asn1 read a SET.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// formatSubject returns a subject as Java's X500Principal.getName prints it, and in Go's form.
func formatSubject(der []byte) (java, golang string, err error) {
	var raw []attributeSET
	var decoded pkix.RDNSequence
	for _, into := range []any{&raw, &decoded} {
		if _, err := asn1.Unmarshal(der, into); err != nil {
			return "", "", fmt.Errorf("read the certificate's subject: %w", err)
		}
	}
	var parts []string
	onlyText := true
	for i, set := range slices.Backward(raw) {
		var attributes []string
		for j, a := range set {
			keyword, known := javaKeywords[a.Type.String()]
			text, isText := decoded[i][j].Value.(string)
			onlyText = onlyText && isText
			if !known {
				keyword = a.Type.String()
			}
			if known && isText && a.Value.Tag != asn1.TagNumericString {
				attributes = append(attributes, keyword+"="+escapeAttribute(text))
			} else {
				attributes = append(attributes, fmt.Sprintf("%s=#%x", keyword, a.Value.FullBytes))
			}
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	java = strings.Join(parts, ",")
	if !onlyText { // Go's form would be ambiguous. No stored ACL has it, because Go 1.26 refused such a certificate.
		return java, java, nil
	}
	return java, goForm(decoded), nil
}

// goForm returns a subject as Go printed it up to version 1.26, because stored ACLs contain that form. The value of an
// attribute without a keyword is hexadecimal DER, whereas later versions print it as text. goForm changes the subject.
func goForm(subject pkix.RDNSequence) string {
	for _, set := range subject {
		for i, a := range set {
			if slices.Contains(goKeywordTypes, a.Type.String()) {
				continue
			}
			if der, err := asn1.Marshal(a.Value); err == nil {
				set[i].Value = asn1.RawValue{FullBytes: der}
			}
		}
	}
	return subject.String()
}

// escapeAttribute escapes the characters that Java escapes, which are more than RFC 2253 requires.
func escapeAttribute(text string) string {
	const blanks = " \r"
	start := len(text) - len(strings.TrimLeft(text, blanks))
	end := len(strings.TrimRight(text, blanks))
	var b strings.Builder
	for i, r := range text {
		switch {
		case r == 0:
			b.WriteString(`\00`)
		case i < start || i >= end || strings.ContainsRune(`,=+<>#;"\`, r):
			b.WriteString(`\` + string(r))
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}
