package loadgen

import "dyno/loadgen/internal/timeline"

// Event is a stall, an error, a leader change or another incident that the clients noticed; see Config.Events.
type Event = timeline.Event
