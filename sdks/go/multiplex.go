package crdtmesh

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// waitingCallsMax is the number of calls on a stream from which calls that may wait for other nodes are made separately. A
// node stops reading a stream at 1,024 calls in flight, so in a partition they would otherwise block local reads and writes.
const waitingCallsMax = 512

// errNotMultiplexed means that a call was not sent, and must be made as a separate gRPC call.
var errNotMultiplexed = errors.New("the call was not multiplexed")

// unaryCall is one call on a [multiplex].
type unaryCall struct {
	splitRequest
	deadline time.Time

	id       uint64
	response []byte // grows with each piece of a large response
	err      error
	done     chan struct{} // closed when response or err is final
}

// multiplex carries unary calls over one Multiplex.Unary stream. Calls are queued while the stream opens. If the stream
// ends, calls in flight fail with an unknown outcome, and queued calls return errNotMultiplexed.
type multiplex struct {
	stop    context.CancelFunc
	ended   chan struct{} // closed when all calls have their result
	hasWork chan struct{} // capacity 1

	mutex     sync.Mutex
	queue     []*unaryCall
	sent      map[uint64]*unaryCall
	cancelled []uint64
	lastID    uint64
	isClosed  bool // takes no further calls
}

// openMultiplex starts to open a stream. It calls onEnd when the stream has ended or could not be opened.
func openMultiplex(node *connection, onEnd func(ended *multiplex, wasOpen bool)) *multiplex {
	ctx, stop := context.WithCancel(context.Background())
	m := &multiplex{stop: stop, ended: make(chan struct{}), hasWork: make(chan struct{}, 1), sent: map[uint64]*unaryCall{}}
	go func() {
		defer close(m.ended)
		wasOpen, err := m.run(ctx, node)
		onEnd(m, wasOpen)
		m.fail(err)
	}()
	return m
}

// do makes a call, and returns the serialized response. The context must have a deadline.
func (m *multiplex) do(ctx context.Context, request splitRequest) ([]byte, error) {
	asked := &unaryCall{splitRequest: request, done: make(chan struct{})}
	asked.deadline, _ = ctx.Deadline()
	m.mutex.Lock()
	if m.isClosed || request.mayWait && len(m.queue)+len(m.sent) >= waitingCallsMax {
		m.mutex.Unlock()
		return nil, errNotMultiplexed
	}
	m.queue = append(m.queue, asked)
	m.mutex.Unlock()
	m.wake()
	select {
	case <-asked.done:
		return asked.response, asked.err
	case <-ctx.Done():
		return m.giveUp(asked, ctx.Err())
	}
}

// giveUp withdraws a call, unless it has just ended. If the call was sent, the next batch cancels it at the node.
func (m *multiplex) giveUp(asked *unaryCall, reason error) ([]byte, error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	defer m.wake()
	if m.sent[asked.id] == asked {
		delete(m.sent, asked.id)
		m.cancelled = append(m.cancelled, asked.id)
		return nil, contextError(reason, true)
	}
	if i := slices.Index(m.queue, asked); i >= 0 {
		m.queue = slices.Delete(m.queue, i, i+1)
		return nil, contextError(reason, false)
	}
	return asked.response, asked.err
}

// retire takes no further calls, and ends the stream after the last response.
func (m *multiplex) retire() {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.isClosed = true
	m.wake()
}

func (m *multiplex) wake() {
	select {
	case m.hasWork <- struct{}{}:
	default:
	}
}

// run opens the stream, and reads it until it ends.
func (m *multiplex) run(ctx context.Context, node *connection) (wasOpen bool, err error) {
	var writer sync.WaitGroup
	defer writer.Wait()
	defer m.stop()
	opening := time.AfterFunc(connectTimeout, m.stop)
	defer opening.Stop()
	stream, err := openStream[wire.UnaryCalls, wire.UnaryAnswers](ctx, node, "crdtmesh.v1.Multiplex/Unary")
	if err != nil {
		return false, err
	}
	if first, err := stream.receive(); err != nil || !first.GetTakesColumns() || !opening.Stop() {
		return false, err
	}
	writer.Go(func() { m.write(ctx, stream) })
	for {
		batch, err := stream.receive()
		if err != nil {
			return true, err
		}
		m.receive(batch)
	}
}

// write sends queued calls. A batch is built as late as possible, so that calls made during a write share the next one.
func (m *multiplex) write(ctx context.Context, stream stream[wire.UnaryCalls, wire.UnaryAnswers]) {
	var batch wire.UnaryCalls
	var heads numbers[requestHead]
	for {
		for m.takeBatch(&batch, &heads) {
			if stream.send(&batch) != nil {
				m.retire() // the reader reports the failure
				return
			}
			reuse(&batch)
		}
		select {
		case <-m.hasWork:
			// Callers that got their responses together make their next calls first, because each message costs the node.
			runtime.Gosched()
		case <-ctx.Done():
			return
		}
	}
}

// headsMax limits the handles of heads. A node keeps only 32,768 of them parsed, so more would only cost memory.
const headsMax = 32_768 + batchCallsMax

// takeBatch fills the next message, and marks its calls as in flight. It reports whether there is anything to send.
func (m *multiplex) takeBatch(batch *wire.UnaryCalls, heads *numbers[requestHead]) bool {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if m.isClosed && len(m.queue)+len(m.sent) == 0 {
		m.stop()
		return false
	}
	if len(*heads)+batchCallsMax > headsMax {
		*heads = nil
	}
	size, count, now := 0, 0, time.Now()
	for ; count < min(len(m.queue), batchCallsMax) && size < batchSizeMax; count++ {
		next := m.queue[count]
		size += len(next.head.fields) + len(next.rest)
		m.lastID++
		next.id, m.sent[m.lastID] = m.lastID, next
		handle, isNew := heads.of(next.head)
		if isNew {
			batch.Heads = append(batch.Heads, &wire.Head{Handle: handle, Method: "/" + next.head.method, Request: []byte(next.head.fields)})
		}
		batch.Id = append(batch.Id, next.id)
		batch.Head = append(batch.Head, handle)
		batch.Rest = append(batch.Rest, next.rest)
		batch.TimeoutMs = append(batch.TimeoutMs, timeoutMs(next.deadline.Sub(now)))
	}
	m.queue = slices.Delete(m.queue, 0, count)
	batch.Cancelled, m.cancelled = m.cancelled, nil
	return count > 0 || len(batch.Cancelled) > 0
}

// receive delivers responses to their callers. It ignores the responses to calls that were withdrawn.
func (m *multiplex) receive(batch *wire.UnaryAnswers) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for i, id := range batch.GetId() {
		if asked := m.sent[id]; asked != nil {
			asked.response = at(batch.Response, i)
			m.end(asked, nil)
		}
	}
	for _, answer := range batch.GetAnswers() {
		if asked := m.sent[answer.GetId()]; asked != nil {
			asked.response = append(asked.response, answer.GetResponse()...)
			if !answer.GetHasMore() {
				m.end(asked, answerError(answer))
			}
		}
	}
	if m.isClosed {
		m.wake()
	}
}

func (m *multiplex) end(asked *unaryCall, err error) {
	delete(m.sent, asked.id)
	asked.err = err
	close(asked.done)
}

// fail ends all calls, because the stream has ended. The stream's status says nothing about the outcome of a call.
func (m *multiplex) fail(reason error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.isClosed = true
	for _, asked := range m.sent {
		m.end(asked, maybeApplied("connection_lost", "the connection broke with the call in flight: %v", reason))
	}
	for _, asked := range m.queue {
		m.end(asked, errNotMultiplexed)
	}
	m.queue = nil
}

// answerError returns the error that the same status and trailers would cause in a separate gRPC call, or nil.
func answerError(answer *wire.UnaryAnswer) error {
	if answer.GetStatus() == 0 {
		return nil
	}
	status := connect.NewWireError(connect.Code(answer.GetStatus()), errors.New(answer.GetMessage()))
	for name, value := range answer.GetTrailers() {
		status.Meta().Set(name, value)
	}
	return statusError(context.Background(), status)
}
