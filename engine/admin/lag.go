package admin

import (
	"context"

	"dyno/engine/ids"
)

// LagReporter is a Reporter that can summarize its consumer groups. The lag depends on the leaders of the partitions,
// so a caller first collects the brief reports of all nodes, and then passes the partitions' ends to each coordinator.
type LagReporter interface {
	// BriefReport returns a report that has Report.Groups in place of Report.Positions.
	BriefReport(ctx context.Context) (Report, error)
	Lags(ctx context.Context, ends Ends) (Lags, error)
}

// Ends holds what the leaders report about their partitions, by the name of the topic.
type Ends map[string]map[ids.Partition]Led

// Lags describes the consumer groups that a node coordinates.
type Lags struct {
	Groups  []GroupLag `json:"groups"`
	LeftOut int        `json:"left_out"` // the number of entries that did not fit, which have the smallest lags
}

// GroupLag describes how far a consumer group has read one topic. Topic is empty if the group has no offsets.
type GroupLag struct {
	Name        string     `json:"name"` // quoted and shortened if it is unusual
	Topic       string     `json:"topic"`
	State       string     `json:"state"` // Kafka's name for the group's state
	Members     int        `json:"members"`
	Coordinator ids.NodeID `json:"coordinator"`
	Lag         int64      `json:"lag"` // records after the committed offsets; -1 if the end of a partition is unknown
	// Stuck lists the partitions in which a record has waited for a minute, while the offset has not changed.
	Stuck []ids.Partition `json:"stuck,omitempty"`
	// IdleSeconds is the time since an offset last changed, counting only the stuck partitions if there are any.
	IdleSeconds int64 `json:"idle_seconds"`
}

// BriefReport is like Report, but a node that is a LagReporter omits the positions.
func (c *Client) BriefReport(ctx context.Context, to ids.NodeID) (Report, error) {
	return c.report(ctx, to, reportRequest{Brief: true})
}

// Lags asks a node whose brief report counts consumer groups for the lag of these groups.
func (c *Client) Lags(ctx context.Context, to ids.NodeID, ends Ends) (Lags, error) {
	return call[Lags](ctx, c, to, "Lags", ends)
}
