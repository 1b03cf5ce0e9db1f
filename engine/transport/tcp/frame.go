package tcp

import (
	"encoding/binary"
)

const (
	// headerBytes is the size of a frame header: crc u32, body length u32, messages u32, entries u32.
	headerBytes = 16
	// frameBytesTarget is the size at which the encoder starts a new frame. A frame above this size holds only one
	// message, so that entries retained by one group do not pin megabytes of another group's data.
	frameBytesTarget = 64 << 10
	// frameMessagesMax bounds the messages in a frame, and thus the memory needed to decode it.
	frameMessagesMax = 1024
	// messageBytesMin and entryBytesMin are the smallest encoded sizes of a message and of an entry. The decoder uses
	// them to reject impossible counts before it allocates.
	messageBytesMin = 9
	entryBytesMin   = 4
)

// These flags encode a message's Reject field and say which optional parts of the message are present.
const (
	flagReject = 1 << iota
	flagRare   // the message has a vote or a reject hint
	flagContext
	flagSnapshot
	flagEntries
	flagsAll = 1<<iota - 1
)

// The header word of an entry holds its type, a bit that is set if term and index follow, and its data length.
const (
	entryTypeMask    = 1<<2 - 1
	entryExplicit    = 1 << 2
	entryLengthShift = 3
)

// frameBytes returns the total size of the frame that starts with header.
func frameBytes(header []byte) int64 {
	return headerBytes + int64(binary.LittleEndian.Uint32(header[4:]))
}
