package diagnosis

import "dyno/engine/metadata"

// These are the states of a node that serves clients. An emptied node is one that is marked to hold no replicas.
const (
	StateServing = "serving"
	StateEmptied = "emptied"
)

// stateAdded is the state of a node that was added and has not started yet.
const stateAdded = "added"

// brokerState returns the state of a node according to the metadata.
func brokerState(b *metadata.Broker) string {
	switch {
	case b.Kafka == "":
		return stateAdded
	case b.Fenced:
		return "fenced"
	case b.Draining:
		return "draining"
	case b.Emptied:
		return StateEmptied
	}
	return StateServing
}
