package memory

const (
	// ReplicaBytes is the heap of an open replica without its records, its indexes and its producers.
	ReplicaBytes = 8200
	// MetadataFactor is the heap of the metadata as a multiple of its size in a snapshot.
	MetadataFactor = 3
	// replicasBytesMax is more than the largest cluster needs on one node; see metadata.ClusterPartitionsMax.
	replicasBytesMax = 2 << 30
	// replicaIndexBytes is what a consumer of one partition needs in the cache for indexes, to read each block once.
	replicaIndexBytes = 4 << 10
	// replicasStep rounds the room that other state leaves, so that a node's reports seldom change.
	replicasStep = 64
	// scaledPercentMin keeps the clients' budgets and the cache usable if the state exceeds its memory, which happens
	// only after the limit was lowered.
	scaledPercentMin = 25
)

// State is the present size of the state that clients have created.
//
// The topics, which consist of the replicas, their files and the metadata, have only Budgets.Metadata of their own.
// They take any further memory from the budgets of the clients, as long as that memory is unused.
type State struct {
	Replicas      int
	MetadataBytes int64 // in a snapshot
	StoreBytes    int64 // the lists of the partitions' files and of the shared segments
	ClientBytes   int64 // producers, groups and transactions
}

func (s State) topicBytes() int64 {
	return int64(s.Replicas)*ReplicaBytes + s.MetadataBytes*MetadataFactor + s.StoreBytes
}

// Bytes returns the heap of the state.
func (s State) Bytes() int64 { return s.topicBytes() + s.ClientBytes }

// ReplicasMax returns how many replicas a node may hold beside its other state, or 0 if there is no limit.
func (b *Budgets) ReplicasMax(s State) int {
	s.Replicas = 0
	if left := b.stateMax() - s.Bytes(); b.Replicas > 0 && left < b.Replicas {
		return int(max(1, left/ReplicaBytes/replicasStep*replicasStep))
	}
	return int(b.Replicas / ReplicaBytes)
}

// ClientPercent returns the percentage of their budgets that the topics leave to producers, groups and transactions.
func (b *Budgets) ClientPercent(s State) int64 {
	left := b.stateMax() - max(s.topicBytes(), b.Metadata)
	return max(int64(float64(left)/float64(b.stateMax()-b.Metadata)*100), scaledPercentMin)
}

// IndexCacheBytes returns the budget of the cache for indexes, which grows with the replicas. The cache borrows at most
// half of the state's unused memory, apart from a small minimum. The other borrowers must count its contents as state.
func (b *Budgets) IndexCacheBytes(s State) int64 {
	wanted := max(b.Indexes, int64(s.Replicas)*replicaIndexBytes)
	return max(min(wanted, (b.stateMax()-s.Bytes())/2), b.Indexes/100*scaledPercentMin)
}
