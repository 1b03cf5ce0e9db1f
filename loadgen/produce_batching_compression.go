package loadgen

import (
	"cmp"
	"slices"
	"time"

	"dyno/loadgen/internal/client"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// batchBytes is the client's default limit on the size of a batch. A topic's default max.message.bytes is slightly
	// higher. A batch above the topic's limit fails, together with all records queued after it.
	batchBytes = 1_000_000
	batchRoom  = keyBytes + 1024 // size of a single-record batch, excluding the value
)

// codecs maps compression names to the client's codecs.
var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// producerOpts returns the client options of one producer. They select manual partitioning and, by default, no linger.
// At every acks level, the client keeps Config.Inflight requests in flight. An idempotent client always keeps 5,
// whereas franz-go's default without idempotence is 1.
//
// The client's limit on buffered records is higher than the producer's number of record buffers (slots), so that
// backpressure comes only from running out of slots. The headroom is needed because the client frees a slot in the
// produce callback, but decrements its count of buffered records only after that callback has returned.
func producerOpts(cfg *Config, shared []kgo.Opt) []kgo.Opt {
	opts := append(slices.Clip(shared),
		kgo.ClientID(cmp.Or(cfg.ClientID, client.ID)),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(codecs[cfg.Compression]),
		kgo.ProducerLinger(cfg.Linger),
		kgo.MaxBufferedRecords(cfg.slots()+64),
		kgo.RecordDeliveryTimeout(cfg.DeliveryTimeout),
	)
	if every := cfg.RetryEvery; every > 0 {
		opts = append(opts, kgo.MetadataMinAge(every), kgo.RetryBackoffFn(func(int) time.Duration { return every }))
	} else {
		opts = append(opts, cfg.Client.retryOpts()...)
	}
	if cfg.ProducerOpts != nil {
		opts = append(opts, cfg.ProducerOpts()...)
	}
	// Avoid periodic metadata refreshes by thousands of clients. A leader change still triggers a refresh.
	if cfg.ClosedLoop > 0 {
		opts = append(opts, kgo.MetadataMaxAge(time.Hour))
	}
	opts = slices.Concat(opts, cfg.metadataOpts(), cfg.deliveryOpts())
	if cfg.Workload.TopicShapes != nil {
		opts = append(opts, kgo.ProducerBatchMaxBytesFn(cfg.batchLimits()))
	} else if limit := cmp.Or(cfg.BatchBytes, max(batchBytes, cfg.sizes.batch)); limit != batchBytes {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(limit)))
	}
	switch cfg.Acks {
	case AcksAll:
		return append(opts, kgo.RequiredAcks(kgo.AllISRAcks()))
	case AcksLeader:
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()))
	default:
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()))
	}
	return append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(cfg.Inflight))
}
