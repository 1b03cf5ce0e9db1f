module kafkago

go 1.27.0

require github.com/segmentio/kafka-go v0.4.51
