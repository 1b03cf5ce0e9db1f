package metadata

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// TopicKeys, BrokerKeys and GroupKeys return the definitions of all supported config keys, sorted by name. The slices
// are shared and must not be modified.
func TopicKeys() []Key  { return topicKeys }
func BrokerKeys() []Key { return brokerKeys }
func GroupKeys() []Key  { return groupKeys }

func find(table []Key, name string) *Key {
	i, ok := slices.BinarySearchFunc(table, name, func(k Key, n string) int { return strings.Compare(k.Name, n) })
	if !ok {
		return nil
	}
	return &table[i]
}

// checkValue validates one config value. It fails with ErrInvalidConfig.
func checkValue(table []Key, name, value string) error {
	k := find(table, name)
	if k == nil {
		return fmt.Errorf("%w: unknown key %q", ErrInvalidConfig, name)
	}
	if len(value) > textBytesMax {
		return fmt.Errorf("%w: %s: value of %d bytes is too long", ErrInvalidConfig, name, len(value))
	}
	if !k.accepts(strings.TrimSpace(value)) {
		return fmt.Errorf("%w: %s=%s%s", ErrInvalidConfig, name, value, k.want())
	}
	return nil
}

// accepts reports whether v is a valid value of k. The caller has trimmed the spaces around v.
func (k *Key) accepts(v string) bool {
	switch k.Type {
	case TypeBool:
		v = strings.ToLower(v)
		return (v == "true" || v == "false") && k.allows(v)
	case TypeInt, TypeLong:
		bits := 32
		if k.Type == TypeLong {
			bits = 64
		}
		n, err := strconv.ParseInt(v, 10, bits)
		inRange := n >= k.min && (k.max == 0 || n <= k.max)
		return err == nil && inRange && k.allows(v)
	case TypeDouble:
		f, err := strconv.ParseFloat(v, 64)
		return err == nil && f >= float64(k.min) && f <= float64(k.max)
	case TypeList:
		parts := splitList(v)
		if k.pattern != nil {
			return k.pattern.MatchString(strings.Join(parts, ","))
		}
		return len(parts) > 0 && !slices.ContainsFunc(parts, func(p string) bool { return !k.allows(p) })
	}
	return k.allows(v)
}

func (k *Key) allows(v string) bool { return len(k.oneOf) == 0 || slices.Contains(k.oneOf, v) }

// want describes the valid values of k, as the suffix of an error message.
func (k *Key) want() string {
	most := k.max
	if most == 0 && k.Type == TypeInt {
		most = math.MaxInt32
	}
	switch {
	case k.why != "":
		return fmt.Sprintf(" is not supported, only %s: %s", strings.Join(k.oneOf, ", "), k.why)
	case len(k.oneOf) > 0:
		return ": want " + strings.Join(k.oneOf, ", ")
	case k.Type == TypeBool:
		return ": want true or false"
	case k.pattern != nil:
		return ": want PARTITION:NODE,... or *"
	case k.min == math.MinInt64:
		return ": want a number"
	case most != 0:
		return fmt.Sprintf(": want a number from %d to %d", k.min, most)
	}
	return fmt.Sprintf(": want a number of at least %d", k.min)
}

// splitList returns the elements of a comma-separated list, or nil if v is empty.
func splitList(v string) []string {
	if v == "" {
		return nil
	}
	parts := strings.Split(v, ",")
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return parts
}

// OpKind is the operation of an incremental config change. Its values are Kafka's (AlterConfigOp).
type OpKind int8

// The kinds of incremental change (KIP-339). Append and Subtract are for lists.
const (
	OpSet OpKind = iota
	OpDelete
	OpAppend
	OpSubtract
)

// Op is one incremental operation (set, delete, append or subtract) on one config key.
type Op struct {
	Name  string
	Kind  OpKind
	Value *string // may be nil only with OpDelete
}

// ResolveOps converts incremental config changes into the keys that a record sets and deletes. table lists the valid
// keys, and the map argument holds the current values. Deleting a key that is unknown and not set succeeds and records
// nothing, because tools clean up keys that they never set. If two appends to the same list race, one may be lost.
//
// It fails with ErrInvalidOps for a duplicate key, a missing value or an unknown operation, and with ErrInvalidConfig
// otherwise.
func ResolveOps(table []Key, now map[string]string, ops []Op) (set map[string]string, del []string, err error) {
	set = make(map[string]string)
	seen := make(map[string]bool)
	for _, op := range ops {
		k := find(table, op.Name)
		old, kept := now[op.Name]
		switch {
		case seen[op.Name]:
			return nil, nil, fmt.Errorf("%w: %q is listed twice", ErrInvalidOps, op.Name)
		case op.Kind < OpSet || op.Kind > OpSubtract:
			return nil, nil, fmt.Errorf("%w: unknown operation %d on %q", ErrInvalidOps, op.Kind, op.Name)
		case op.Kind == OpDelete:
			if k != nil || kept {
				del = append(del, op.Name)
			}
		case op.Value == nil:
			return nil, nil, fmt.Errorf("%w: %q has no value", ErrInvalidOps, op.Name)
		case k == nil:
			return nil, nil, fmt.Errorf("%w: unknown key %q", ErrInvalidConfig, op.Name)
		case k.ReadOnly:
			return nil, nil, fmt.Errorf("%w: %q can only be set in the node's configuration file",
				ErrInvalidConfig, op.Name)
		case op.Kind == OpSet:
			set[op.Name] = *op.Value
		case k.Type != TypeList:
			return nil, nil, fmt.Errorf("%w: %q is not a list", ErrInvalidConfig, op.Name)
		default:
			if !kept {
				old = k.Default
			}
			set[op.Name] = editList(old, *op.Value, op.Kind == OpAppend)
		}
		seen[op.Name] = true
	}
	if err := checkChange(table, set, del); err != nil {
		return set, del, err
	}
	return set, del, checkLags(set, mergeConfigs(now, set, del))
}

// checkLags refuses a config change that would make min.compaction.lag.ms exceed max.compaction.lag.ms, as Kafka does.
// It checks only changes that set one of these two keys.
func checkLags(set, next map[string]string) error {
	const minKey, maxKey = "min.compaction.lag.ms", "max.compaction.lag.ms"
	least, minErr := strconv.ParseInt(strings.TrimSpace(next[minKey]), 10, 64)
	most, maxErr := strconv.ParseInt(strings.TrimSpace(next[maxKey]), 10, 64)
	setsLag := set[minKey]+set[maxKey] != ""
	parsed := minErr == nil && maxErr == nil
	if setsLag && parsed && least > most {
		return fmt.Errorf("%w: %s=%d is above %s=%d", ErrInvalidConfig, minKey, least, maxKey, most)
	}
	return nil
}

// editList adds elements to a comma-separated list, or removes them if add is false. The first argument is the list,
// and the second holds the elements. The order of the list is preserved.
func editList(old, change string, add bool) string {
	parts := splitList(old)
	for _, c := range splitList(change) {
		i := slices.Index(parts, c)
		switch {
		case add && i < 0:
			parts = append(parts, c)
		case !add && i >= 0:
			parts = slices.Delete(parts, i, i+1)
		}
	}
	return strings.Join(parts, ",")
}
