package clusterctl

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"dyno/engine/admin"
)

// Recover prints which data might be lost if the cluster continues without the given nodes. If the argument named
// confirmed is true, Recover also forces the recovery.
func (c *Client) Recover(ctx context.Context, lost []string, confirmed bool) error {
	q := url.Values{"lost": {strings.Join(lost, ",")}}
	if !confirmed {
		q.Set("dry", "true")
	}
	return show(ctx, c, http.MethodPost, "/cluster/recover", q, func(_ io.Writer, l *admin.Loss) error {
		if confirmed {
			return c.printf("%s\nThe cluster continues without nodes %s; see dyno cluster status.\n",
				describeLoss(l), formatNodes(l.Nodes))
		}
		return c.printf("%s\nNothing has changed yet. Add --yes if these nodes will never come back.\n",
			describeLoss(l))
	})
}

func describeLoss(l *admin.Loss) string {
	var b strings.Builder
	list := func(p *admin.Partitions, fate string) {
		if p.Count > 0 {
			fmt.Fprintf(&b, "%d partitions %s: %s", p.Count, fate, strings.Join(p.First, ", "))
			if more := p.Count - len(p.First); more > 0 {
				fmt.Fprintf(&b, " and %d more", more)
			}
			b.WriteByte('\n')
		}
	}
	list(&l.Gone, "have no surviving replica and restart empty")
	list(&l.Behind, "may lose their newest records")
	if l.Metadata {
		b.WriteString("the newest topics, settings and moves may be lost\n")
	}
	if l.Whole > 0 {
		fmt.Fprintf(&b, "%d partitions lose a replica, but no record that was acknowledged with acks=all\n", l.Whole)
	}
	if b.Len() == 0 {
		return "no data is lost\n"
	}
	return b.String()
}
