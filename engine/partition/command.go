package partition

import (
	"encoding/binary"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// An entry's data is a record batch or a command. A batch begins with its base
// offset, which is never negative, so its first byte is below commandBit:
//
//	command = 0x80|kind (1 byte), version (1 byte), body
//	kind 1, version 1: body = log start offset, 8 bytes big-endian
//	kind 2, version 1: body = the leader's clock in ms, 8 bytes big-endian
//	kind 3, version 1: body = the expiry of producers in ms; from this entry on, only expiry removes a producer
//	kind 4, version 1: body = a time in ms to which the replicated clock is set, without ageing any producer
//	kinds 5 to 7, version 1: the entries of a step of compaction; see compaction_step.go
//
// Kinds 3 and 4 require cluster level 9, and the later kinds require level 10.
//
// A replica that encounters an unknown kind or version stops, because skipping the command would let replicas of
// different releases diverge.
const (
	commandBit   = 0x80
	kindLogStart = 1
	kindClock    = 2
	kindKeep     = 3
	kindSetClock = 4
	kindBegin    = 5
	kindPiece    = 6
	kindStep     = 7

	commandVersion = 1
	commandBytes   = 10 // size of a command up to kindBegin
)

// isCommand reports whether a log entry's non-empty data is a command rather than a record batch.
func isCommand(data []byte) bool { return data[0]&commandBit != 0 }

// LogStartCommand encodes a command that advances the log start to offset, for DeleteRecords and retention. The leader
// proposes it like a batch (with any Waiter), so that all replicas agree. Stamp rejects an offset above the high
// watermark with ErrOffsetOutOfRange. An offset below the log start has no effect.
func LogStartCommand(offset ids.Offset) []byte {
	return encodeCommand(kindLogStart, uint64(offset))
}

// ClockCommand encodes a command that carries the leader's wall clock time, so that all replicas expire idle producers
// identically. See Housekeep.
func ClockCommand(nowMS int64) []byte { return encodeCommand(kindClock, uint64(nowMS)) }

func encodeCommand(kind uint8, value uint64) []byte {
	b := make([]byte, 0, commandBytes)
	b = append(b, commandBit|kind, commandVersion)
	return binary.BigEndian.AppendUint64(b, value)
}

// command is a decoded log entry that is not a batch. Its value is the first field of its body, and is not negative.
type command struct {
	kind  uint8
	value int64
}

func bytesOfCommand(kind uint8) int {
	switch kind {
	case kindPiece:
		return pieceCommandBytes
	case kindStep:
		return stepCommandBytes
	}
	return commandBytes
}

// parseCommand decodes a command. It returns ErrInvalidBatch for invalid data and never panics.
func parseCommand(data []byte) (command, error) {
	if len(data) < commandBytes || data[0]&commandBit == 0 || len(data) != bytesOfCommand(data[0]&^commandBit) {
		return command{}, fmt.Errorf("%w: entry of %d bytes is not a command", ErrInvalidBatch, len(data))
	}
	c := command{kind: data[0] &^ commandBit, value: int64(binary.BigEndian.Uint64(data[2:]))}
	if c.kind < kindLogStart || c.kind > kindStep || data[1] != commandVersion {
		return command{}, fmt.Errorf("%w: unknown command kind %d or version %d", ErrInvalidBatch, c.kind, data[1])
	}
	if c.value < 0 {
		return command{}, fmt.Errorf("%w: command of kind %d has negative value %d", ErrInvalidBatch, c.kind, c.value)
	}
	return c, nil
}

// stampCommand is Stamp for a command.
func (p *Partition) stampCommand(pr *replica.Proposal) error {
	c, err := parseCommand(pr.Data)
	if err != nil {
		return err
	}
	if hw := p.index.end; c.kind == kindLogStart && ids.Offset(c.value) > hw {
		return fmt.Errorf("%w: log start %d is above the high watermark %d", ErrOffsetOutOfRange, c.value, hw)
	}
	p.pending.push(stamped{base: p.next, producer: ids.NoProducer, delta: -1})
	return nil
}

// checkCommand is checkEntry for a command.
func (p *Partition) checkCommand(e *replica.Entry) error {
	c, err := parseCommand(e.Data)
	if err != nil {
		return fmt.Errorf("%w: entry %d: %w", ErrDamaged, e.Index, err)
	}
	if e.Index > p.seen && c.kind < kindBegin {
		p.producers.execute(c)
	}
	return nil
}

// publishCommand is publish for a command. The caller holds p.mu.
func (p *Partition) publishCommand(e *replica.Entry) error {
	c, err := parseCommand(e.Data)
	if err == nil && c.kind == kindLogStart && e.Index > p.seen {
		p.setStart(min(ids.Offset(c.value), p.index.end))
	} else if err == nil && c.kind >= kindBegin && e.Index > p.seen {
		p.applyStepCommand(e.Index, c.kind, e.Data)
	}
	return err
}
