package crdtmesh

import (
	"context"
	"sync"

	"example.com/crdtmesh/internal/wire"
)

// aloneSizeMax is the largest payload that a caller writes itself. It fits into the buffer of an idle socket, so the
// write cannot block beyond the caller's context.
const aloneSizeMax = 32 << 10

// sender writes the calls of a client to one stream.
type sender struct {
	calls  *calls
	mutex  sync.Mutex // held during a write
	stream stream[wire.CallBatch, wire.ReplyBatch]
	names  handles
	batch  wire.CallBatch // reused for each write
	// isClosed is set when the stream has ended, so that a call sent on it would never be answered.
	isClosed bool
}

// sendOne writes the only pending call from its caller's goroutine, and reports whether it did. With one call at a
// time, waking the writer would be half of a call's cost.
func (s *sender) sendOne(asked *call) bool {
	if len(asked.payload) > aloneSizeMax || !s.mutex.TryLock() {
		return false
	}
	defer s.mutex.Unlock()
	if s.isClosed {
		return false
	}
	s.sendBatch(1)
	return true
}

func (s *sender) close() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.isClosed = true
}

// run writes queued calls until the context ends.
func (s *sender) run(ctx context.Context) {
	for {
		for s.sendNext() {
		}
		select {
		case <-s.calls.hasWork:
		case <-ctx.Done():
			return
		}
	}
}

func (s *sender) sendNext() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.sendBatch(batchCallsMax)
}

// sendBatch writes the next batch, and reports whether it did. The batch is built as late as possible, so that calls
// made during a write share the next one. The stream's reader reports failures.
func (s *sender) sendBatch(callsMax int) bool {
	defer reuse(&s.batch)
	return s.calls.takeBatch(&s.batch, &s.names, callsMax) && s.stream.send(&s.batch) == nil
}
