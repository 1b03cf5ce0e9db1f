package textfile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// ErrContent means that a text file has invalid content. The message includes the file, line and column.
var ErrContent = errors.New("wrong content")

// contentError matches ErrContent without adding that error's text to the message.
type contentError struct {
	place string // file:line:column and a colon
	err   error
}

func (e contentError) Error() string   { return e.place + e.err.Error() }
func (e contentError) Unwrap() []error { return []error{ErrContent, e.err} }

// Document is a YAML file with at most one document, which is a mapping. Each value is parsed from its source text
// according to the type of the destination field. For example, 0123 becomes "0123" in a string field and 123 in an
// integer field. Unlike in YAML 1.1, it is never an octal number.
type Document struct {
	name    string
	entries []entry
	anchors map[string]ast.Node
}

// entry is one key of a mapping and its value, with anchors, aliases and tags resolved.
type entry struct {
	name  string
	key   ast.Node
	value ast.Node
}

// Parse parses the bytes of a file. The argument name identifies the file in errors. A file without keys is an empty
// document. Parse fails with ErrEncoding or ErrContent.
func Parse(name string, raw []byte) (*Document, error) {
	text, err := Text(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	d := &Document{name: name, anchors: map[string]ast.Node{}}
	if text, err = d.singleDocument(text); err != nil {
		return nil, err
	}
	// Duplicate keys are allowed here because entriesOf reports them with a better message.
	file, err := parser.ParseBytes([]byte(text), 0, parser.AllowDuplicateMapKey())
	if err != nil {
		return nil, d.syntaxError(err)
	}
	for _, doc := range file.Docs {
		if doc.Body == nil || doc.Body.Type() == ast.NullType {
			continue
		}
		ast.Walk(d, doc.Body)
		if d.entries, err = d.entriesOf(doc.Body, 0); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// noBreak is the non-breaking space, which often appears in text copied from web pages.
const noBreak = "\u00a0"

// singleDocument removes document separators and rejects a second document. A separator could create an empty document,
// and the YAML parser ignores everything after an empty document.
func (d *Document) singleDocument(text string) (string, error) {
	lines := strings.Split(text, "\n")
	content, earlier := false, false
	for i, line := range lines {
		line = strings.ReplaceAll(line, ":"+noBreak, ": ")
		if margin := len(line) - len(strings.TrimLeft(line, " "+noBreak)); margin > 0 {
			line = strings.ReplaceAll(line[:margin], noBreak, " ") + line[margin:]
		}
		if first, _, _ := strings.Cut(strings.ReplaceAll(line, "\t", " "), " "); first == "---" || first == "..." {
			earlier, content = earlier || content, false
			line = "   " + line[3:]
		} else if !content && strings.HasPrefix(line, "%") { // a directive, such as %YAML 1.2
			line = ""
		}
		lines[i] = line
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if earlier {
			at := &token.Token{Position: &token.Position{Line: i + 1, Column: 1}}
			return "", d.at(at, "a second document follows ---: want one document per file")
		}
		content = true
	}
	return strings.Join(lines, "\n"), nil
}

// Visit implements ast.Visitor: it collects the anchors.
func (d *Document) Visit(n ast.Node) ast.Visitor {
	if a, ok := n.(*ast.AnchorNode); ok {
		d.anchors[a.Name.GetToken().Value] = a.Value
	}
	return d
}

// Keys returns the top-level keys in file order.
func (d *Document) Keys() []string {
	var names []string
	for _, e := range d.entries {
		names = append(names, e.name)
	}
	return names
}

// Drop removes a top-level key, so that Decode does not see it.
func (d *Document) Drop(key string) {
	d.entries = slices.DeleteFunc(d.entries, func(e entry) bool { return e.name == key })
}

// Empty reports whether a top-level key is present and has no value.
func (d *Document) Empty(key string) bool {
	for _, e := range d.entries {
		if e.name == key {
			return e.value.Type() == ast.NullType
		}
	}
	return false
}

// Errorf returns an ErrContent with the file position of a key. The key is a dotted path, such as
// broker.num.partitions. List items are numbered, so peers.0.raft is a key in the first item of peers. If the key is
// absent, the error points to its nearest ancestor, or to the whole file.
func (d *Document) Errorf(key, format string, args ...any) error {
	at := (*token.Token)(nil)
	for entries := d.entries; ; {
		i := slices.IndexFunc(entries, func(e entry) bool {
			return e.name == key || strings.HasPrefix(key, e.name+".")
		})
		if i < 0 {
			return d.at(at, format, args...)
		}
		at = entries[i].key.GetToken()
		key = strings.TrimPrefix(key[len(entries[i].name):], ".")
		entries = d.children(entries[i].value)
	}
}

// children returns the entries of a mapping, or the items of a list keyed by their indexes.
func (d *Document) children(n ast.Node) (out []entry) {
	switch n := n.(type) {
	case ast.MapNode:
		out, _ = d.entriesOf(d.resolve(n.(ast.Node)), 0) // Decode has already reported any error
	case *ast.SequenceNode:
		for i, v := range n.Values {
			out = append(out, entry{strconv.Itoa(i), v, d.resolve(v)})
		}
	}
	return out
}

func (d *Document) fail(n ast.Node, format string, args ...any) error {
	return d.at(n.GetToken(), format, args...)
}

// at returns an ErrContent for the file position of the token t, or for the whole file if t is nil.
func (d *Document) at(t *token.Token, format string, args ...any) error {
	place := d.name
	if t != nil && t.Position != nil {
		place = fmt.Sprintf("%s:%d:%d", d.name, t.Position.Line, t.Position.Column)
	}
	return contentError{place + ": ", fmt.Errorf(format, args...)}
}

// syntaxError converts a parser error to an ErrContent with the position of the error.
func (d *Document) syntaxError(err error) error {
	var y yaml.Error
	if !errors.As(err, &y) {
		return d.at(nil, "cannot be read as YAML: %w", err)
	}
	t, message := y.GetToken(), y.GetMessage()
	if strings.Contains(message, "\t") || t != nil && strings.HasPrefix(strings.TrimLeft(t.Origin, "\n "), "\t") {
		message = "found a tab: use spaces instead"
	}
	if plain, ok := syntaxHints[message]; ok {
		message = plain
	}
	return d.at(t, "cannot be read as YAML: %s", message)
}

// syntaxHints replaces obscure parser messages with a description of their usual cause.
var syntaxHints = map[string]string{
	"'`' is a reserved character": "remove the `, which probably comes from Markdown",
	"mapping value is not allowed in this context": "two keys in one value: indent the keys of a mapping equally, " +
		"and put quotes around a value that contains a colon followed by a space",
	"value is not allowed in this context. map key-value is pre-defined": "unexpected text after a value: " +
		"put quotes around the whole value",
}

// mergesMax limits the nesting of YAML merge keys (<<). Without a limit, a mapping that merges itself would recurse
// forever.
const mergesMax = 10

// entriesOf returns the entries of a mapping. Merged entries come last and do not override the mapping's own entries.
func (d *Document) entriesOf(n ast.Node, merges int) ([]entry, error) {
	n = d.resolve(n)
	m, ok := n.(ast.MapNode)
	if !ok {
		return nil, d.fail(n, "want keys and values, such as key: value, with a space after the colon")
	}
	var own, merged []entry
	lines := map[string]int{}
	for it := m.MapRange(); it.Next(); {
		key, value := it.Key(), d.resolve(it.Value())
		if key.IsMergeKey() {
			if merges == mergesMax {
				return nil, d.fail(key, "merge keys (<<) are nested more than %d deep", mergesMax)
			}
			sources := []ast.Node{value}
			if list, ok := value.(*ast.SequenceNode); ok {
				sources = list.Values
			}
			for _, s := range sources {
				more, err := d.entriesOf(s, merges+1)
				if err != nil {
					return nil, err
				}
				merged = append(merged, more...)
			}
			continue
		}
		name, _ := textOf(d.resolve(key))
		if line, twice := lines[name]; twice {
			return nil, d.fail(key, "%s is already set in line %d", name, line)
		}
		lines[name] = key.GetToken().Position.Line
		own = append(own, entry{name, key, value})
	}
	for _, e := range merged {
		if _, there := lines[e.name]; !there {
			lines[e.name] = 0
			own = append(own, e)
		}
	}
	return own, nil
}

// resolve strips tags and anchors from a value, and follows aliases.
func (d *Document) resolve(n ast.Node) ast.Node {
	for range 100 { // bounded, because an alias can refer to itself
		switch v := n.(type) {
		case *ast.MappingKeyNode:
			n = v.Value
		case *ast.TagNode:
			n = v.Value
		case *ast.AnchorNode:
			n = v.Value
		case *ast.AliasNode:
			target, ok := d.anchors[v.Value.GetToken().Value]
			if !ok {
				return n
			}
			n = target
		default:
			return n
		}
	}
	return n
}

// textOf returns the source text of a scalar. The boolean result is false if n is not a scalar.
func textOf(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.StringNode:
		return n.Value, true
	case *ast.LiteralNode:
		return n.Value.Value, true
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode, *ast.NullNode:
		return n.GetToken().Value, true
	case *ast.MappingNode: // The parser mistakes the text b:c in {a: [b:c]} for a key and its value.
		if len(n.Values) == 1 && n.Start.Value == ":" {
			colon, value := n.Start.Position, n.Values[0].Value.GetToken()
			if text, ok := textOf(n.Values[0].Value); ok && value.Position.Line == colon.Line &&
				value.Position.Column == colon.Column+1 {
				return n.Values[0].Key.GetToken().Value + ":" + text, true
			}
		}
	}
	return "", false
}
