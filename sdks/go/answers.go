package crdtmesh

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	// answerSizeMax bounds what one turn answers and changes: a node takes messages of 16 MiB, and a larger one would end the stream
	// with all turns on it.
	answerSizeMax = 8 << 20

	failureSizeMax   = 2_000 // of a message: the last line of a trace fits; a dumped state doesn't
	tracebackSizeMax = 8_000 // the node keeps no more
)

// finished is a turn that is done.
type finished struct {
	turn      uint64
	typeURL   string
	payload   []byte
	mutations []byte
	state     *wire.ActorState
	workflow  *wire.Workflow
	keeps     bool // the broadcast
	answers   string
}

// answers are the turns that are done and not yet told to the node.
type answers struct {
	mutex   sync.Mutex
	names   handles
	batches []*wire.HostBatch
	size    int             // of the last one
	spare   *wire.HostBatch // one that was sent, and serves again
	hasWork chan struct{}
}

// add queues an answer.
func (a *answers) add(done finished) error {
	size := len(done.payload) + len(done.mutations) + proto.Size(done.state) + proto.Size(done.workflow)
	if size > answerSizeMax {
		return fmt.Errorf("an answer of %d bytes exceeds %d; return less at a time", size, answerSizeMax)
	}
	a.mutex.Lock()
	defer a.mutex.Unlock()
	batch := a.last(size)
	batch.Turn = append(batch.Turn, done.turn)
	batch.TypeUrl = append(batch.TypeUrl, a.names.ofType(done.typeURL))
	batch.Payload = append(batch.Payload, done.payload)
	batch.Mutations = append(batch.Mutations, done.mutations)
	if done.state != nil || done.workflow != nil {
		batch.Effects = append(batch.Effects, &wire.TurnEffects{
			Turn: done.turn, State: done.state, Workflow: done.workflow, KeepsBroadcast: done.keeps, Answers: done.answers,
		})
	}
	batch.Bindings = append(batch.Bindings, a.names.take()...)
	return nil
}

// fail queues the failure of a turn that left nothing.
func (a *answers) fail(failure *wire.TurnFailure) {
	if len(failure.Message) > failureSizeMax {
		failure.Message = failure.Message[:failureSizeMax] + "…"
	}
	failure.Message = strings.ToValidUTF8(failure.Message, "\ufffd")
	failure.Traceback = strings.ToValidUTF8(failure.Traceback[:min(len(failure.Traceback), tracebackSizeMax)], "")
	a.mutex.Lock()
	defer a.mutex.Unlock()
	batch := a.last(len(failure.Message) + len(failure.Traceback))
	batch.Failures = append(batch.Failures, failure)
}

func (a *answers) wake() {
	select {
	case a.hasWork <- struct{}{}:
	default:
	}
}

// last is the message that takes something of this size.
func (a *answers) last(size int) *wire.HostBatch {
	a.size += size
	if len(a.batches) == 0 || a.size > batchSizeMax || len(a.batches[len(a.batches)-1].Turn) == batchCallsMax {
		if a.spare == nil {
			a.spare = &wire.HostBatch{}
		}
		a.batches, a.size, a.spare = append(a.batches, a.spare), size, nil
	}
	return a.batches[len(a.batches)-1]
}

// take is the next message, nil for none; it takes the one before back.
func (a *answers) take(sent *wire.HostBatch) *wire.HostBatch {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if sent != nil {
		reuse(sent)
		a.spare = sent
	}
	if len(a.batches) == 0 {
		return nil
	}
	next := a.batches[0]
	a.batches = slices.Delete(a.batches, 0, 1)
	return next
}
