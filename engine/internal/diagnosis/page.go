package diagnosis

import (
	"cmp"
	"crypto/rand"
	_ "embed"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/dustin/go-humanize"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/internal/textfile"
)

//go:embed page.html
var pageSource string

var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("page").Funcs(template.FuncMap{
		"bytes": formatBytes, "lag": formatLag, "seconds": formatSeconds, "offsets": formatOffsets,
		"nodes": formatList[ids.NodeID], "partitions": formatPartitions, "text": textfile.PrintableLine,
		"rate":      func(perSecond float64) string { return humanize.Comma(int64(perSecond + 0.5)) },
		"bandwidth": func(perSecond float64) string { return formatBytes(int64(perSecond)) + "/s" },
		"age":       func(ms int64) string { return formatSeconds(ms / 1000) },
		"used":      func(d admin.Disk) int64 { return 100 - 100*d.FreeBytes/d.SizeBytes },
	}).Parse(pageSource))
})

// pageRowsMax limits each table of the page, unless the viewer asks for all rows.
const pageRowsMax = 50

// pageView is the input of page.html. Its tables hide the lists of Health that have the same names.
type pageView struct {
	*Health
	Nonce, Filter string
	All           bool
	Disks         []NodeHealth // the nodes that report the use of their disks
	Owners        []NodeHealth // the nodes that report who owns their heaps and disks
	Topics        table[TopicHealth]
	Groups        table[GroupHealth]
	Damage        table[NodeDamage]
	Moves         table[PartitionHealth]
	Partitions    table[PartitionHealth]
}

// table holds the rows that are shown, and the number of rows that match the filter.
type table[T any] struct {
	Rows   []T
	Total  int
	Filter string
}

// newTable selects the rows whose names contain the filter. The rows with the highest rank come first.
func newTable[T any](v *pageView, all []T, names func(T) string, rank func(T) float64) table[T] {
	filter := strings.ToLower(v.Filter)
	rows := slices.DeleteFunc(slices.Clone(all), func(row T) bool {
		return !strings.Contains(strings.ToLower(names(row)), filter)
	})
	if rank != nil {
		slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(rank(b), rank(a)) })
	}
	if v.All {
		return table[T]{rows, len(rows), v.Filter}
	}
	return table[T]{rows[:min(len(rows), pageRowsMax)], len(rows), v.Filter}
}

// WritePage responds with the status page. The tables show the rows that match the filter, without a limit if all is
// set. The page's form and links pass these two values in the query, as q=TEXT and all=1.
func WritePage(w http.ResponseWriter, h *Health, filter string, all bool) {
	v := &pageView{Health: h, Nonce: rand.Text(), Filter: strings.TrimSpace(filter), All: all}
	v.Topics = newTable(v, h.Topics, func(t TopicHealth) string { return t.Name }, func(t TopicHealth) float64 {
		return 1e15*float64(min(t.NoLeader, 1)) + 1e12*float64(min(t.OutOfSync, 1)) +
			t.Rates.BytesIn + t.Rates.BytesOut + float64(t.Bytes)/1e15
	})
	v.Disks = slices.DeleteFunc(slices.Clone(h.Nodes), func(n NodeHealth) bool { return n.DiskUse == nil })
	v.Owners = slices.DeleteFunc(slices.Clone(h.Nodes), func(n NodeHealth) bool { return n.Usage == nil })
	v.Groups = newTable(v, h.Groups, func(g GroupHealth) string { return g.Name + "\n" + g.Topic }, nil)
	v.Damage = newTable(v, h.Damage, func(d NodeDamage) string { return d.Topic },
		func(d NodeDamage) float64 { return float64(oneIf(d.State == "lost")) })
	topic, partitions := func(p PartitionHealth) string { return p.Topic }, h.partitions
	v.Moves = newTable(v, h.Moves, topic, nil)
	if v.Filter == "" {
		partitions = slices.DeleteFunc(slices.Clone(partitions), func(p PartitionHealth) bool { return p.Leader != 0 })
	}
	v.Partitions = newTable(v, partitions, topic,
		func(p PartitionHealth) float64 { return float64(2*oneIf(p.Leader == 0) + min(len(p.OutOfSync), 1)) })

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; img-src data:; connect-src 'self'; "+
		"form-action 'self'; style-src 'unsafe-inline'; script-src 'nonce-"+v.Nonce+"'")
	_ = pageTemplate().Execute(w, v) // an error means that the client has disconnected
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
