package simtime

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// ChangedBlock is a sequence of statements without a branch that a commit has added, changed or deleted.
type ChangedBlock struct {
	wire.Block
	Number  int  // for wire.Outcome.Took
	Deleted bool // the block is one of the base
}

func (b ChangedBlock) String() string {
	place := fmt.Sprintf("%s:%d in %s", b.File, b.From.Line, b.Function)
	if b.Deleted {
		return "the deleted " + place
	}
	return place
}

// sourceBlock is a block with its code.
type sourceBlock struct {
	ChangedBlock
	declaration
}

// blocks returns the blocks of the given declarations. It returns nil if the probe is too old to list its blocks.
func (b *Built) blocks(ctx context.Context, of map[string]declaration) (list []sourceBlock, _ error) {
	o, err := b.Probe(ctx, wire.Job{Scenario: wire.ListBlocks})
	if err != nil {
		return nil, err
	}
	files := map[string][]string{}
	for number, block := range o.Blocks {
		if !of[block.Function].function {
			continue
		}
		if files[block.File] == nil {
			text, err := fs.ReadFile(os.DirFS(b.tree.Dir()), block.File)
			if err != nil {
				return nil, err
			}
			files[block.File] = strings.SplitAfter(string(text), "\n")
		}
		code := declaration{tokens: tokensOf([]byte(textOf(files[block.File], block)))}
		list = append(list, sourceBlock{ChangedBlock{Block: block, Number: number}, code})
	}
	return list, nil
}

// textOf returns a block without the braces around it.
func textOf(lines []string, b wire.Block) string {
	text := strings.Join(lines[b.From.Line-1:b.To.Line], "")
	end := len(text) - len(lines[b.To.Line-1]) + b.To.Column - 1
	return strings.Trim(text[b.From.Column-1:min(end, len(text))], "{} \t\n")
}

// returnsError matches the code of a block that only passes on an error. Few workloads have errors.
var returnsError = regexp.MustCompile(`^return (.* )?(err|Errorf \(.*\)|Join \(.*\))$`)

// changedBlocks pairs the blocks with equal code: first within each function, and then across functions, so that a
// block may move. The other blocks have changed, and so have those that use one of the changed values. A deleted block
// is listed only if no changed block of its function can stand for it. The expression of a case belongs to no
// block, so a changed function without a changed block is listed with its first block.
func changedBlocks(before, after []sourceBlock, functions, values []string) (changed []ChangedBlock) {
	all := after
	code := func(b sourceBlock) string { return strings.Join(b.tokens, " ") }
	var users []sourceBlock
	for _, b := range after {
		if slices.ContainsFunc(values, func(value string) bool { return b.uses(b.Function, value) }) {
			users = append(users, b)
		}
	}
	inFunction := func(b sourceBlock) string { return b.Function + " " + code(b) }
	for _, key := range []func(sourceBlock) string{inFunction, code} {
		before, after = unpaired(before, after, key), unpaired(after, before, key)
	}
	before = unpaired(before, after, func(b sourceBlock) string { return b.Function })
	for i := range before {
		before[i].Deleted = true
	}
	for _, b := range slices.Concat(after, users, before) {
		if len(b.tokens) > 0 && !returnsError.MatchString(code(b)) && !slices.Contains(changed, b.ChangedBlock) {
			changed = append(changed, b.ChangedBlock)
		}
	}
	for _, b := range all {
		sameFunction := func(other ChangedBlock) bool { return other.Function == b.Function }
		if slices.Contains(functions, b.Function) && !slices.ContainsFunc(changed, sameFunction) {
			changed = append(changed, b.ChangedBlock)
		}
	}
	return changed
}

// unpaired returns the multiset difference of two lists of blocks, which it compares by key.
func unpaired(list, others []sourceBlock, key func(sourceBlock) string) (rest []sourceBlock) {
	counts := map[string]int{}
	for _, b := range others {
		counts[key(b)]++
	}
	for _, b := range list {
		counts[key(b)]--
		if counts[key(b)] < 0 {
			rest = append(rest, b)
		}
	}
	return rest
}

// unmeasuredMax limits the blocks that a note lists.
const unmeasuredMax = 40

// noteUnmeasured says which of the changed blocks the verdict does not cover. The workloads with the real kernel count
// no statements and time nothing, so they cover no block.
func (c *Check) noteUnmeasured(r *gate.Report, workloads []*workload) {
	var missed []string
	for _, b := range c.Blocks {
		if !slices.ContainsFunc(workloads, func(w *workload) bool {
			return w.taken[b] && !slices.Contains(wire.RealTime, w.name)
		}) {
			missed = append(missed, b.String())
		}
	}
	ran := len(c.Blocks) - len(missed)
	share := fmt.Sprintf("the workloads ran %d of %d changed blocks of the broker (%d %%)", ran, len(c.Blocks),
		100*ran/len(c.Blocks))
	if r.Verdict != gate.Fail {
		r.Text += "; " + share
	}
	if len(missed) > 0 {
		r.Notes = append(r.Notes, share+"; not measured: "+listOf(slices.Compact(missed), unmeasuredMax))
	}
}
