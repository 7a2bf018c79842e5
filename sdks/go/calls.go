package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"example.com/crdtmesh/internal/wire"
)

const (
	// answerGrace is how long after a deadline the client still waits for the node's reply, because the node knows the
	// outcome.
	answerGrace = 250 * time.Millisecond

	// callSizeMax limits the payload and metadata of one call. A node accepts messages up to 16 MiB, and a larger
	// message would end the stream with all its calls.
	callSizeMax = 15 << 20

	batchSizeMax  = 1 << 20 // larger batches would not lower the cost per call
	batchCallsMax = 4096

	// noticeID is an id that no call has. A failure with this id asks the client to move to another node.
	noticeID = 1<<64 - 1
)

// call is one call, from [Call] to its answer.
type call struct {
	actor    actorName
	action   string
	typeURL  string
	payload  []byte
	deadline time.Time
	metadata map[string]string
	caller   *wire.ActorId // set for a nested call, which always has metadata

	id        uint64
	isSent    bool
	isWaiting bool        // it is held back by inFlightMax
	since     time.Time   // when it began to wait, and later when it was sent
	answer    chan answer // capacity 1
}

type answer struct {
	typeURL string
	payload []byte
	err     error
}

// calls holds a client's queued calls and its calls in flight. If the stream breaks, calls in flight fail with an
// unknown outcome, and queued calls are sent on the next stream.
type calls struct {
	mutex     sync.Mutex
	waiting   []*call // held back by inFlightMax; it may still have calls that were withdrawn
	queue     []*call
	sent      map[uint64]*call
	cancelled []uint64
	lastID    uint64
	isClosed  bool
	// refusedAt is the id of the first call that the node rejected because it is shutting down, or 0. The node accepts
	// no call with a higher id.
	refusedAt uint64
	// dismissal is set if the node's store does not work, and there is another node to go to. Such a node may resume at
	// any time, so only the calls that it has rejected are resent.
	dismissal error
	absence   error         // why there is no stream; nil while there is one
	hasOther  bool          // rejected calls can go to another node
	hasWork   chan struct{} // capacity 1
	sender    atomic.Pointer[sender]

	// The longest recent round trip, and when it ended. They are measured only while calls wait.
	roundTrip   time.Duration
	roundTripAt time.Time

	expiry    *time.Timer // nil before the first call
	expiresAt time.Time   // when it fires; zero for never
}

func newCalls(hasOther bool) *calls {
	return &calls{sent: map[uint64]*call{}, hasOther: hasOther, hasWork: make(chan struct{}, 1)}
}

// spent pools finished calls, so that their channels are reused.
var spent = sync.Pool{New: func() any { return &call{answer: make(chan answer, 1)} }}

// do makes a call and waits for its answer.
func (c *calls) do(ctx context.Context, wanted call) answer {
	asked := spent.Get().(*call)
	wanted.answer = asked.answer
	*asked = wanted
	c.mutex.Lock()
	if c.isClosed {
		c.mutex.Unlock()
		return answer{err: errClosed}
	}
	c.add(asked)
	c.expect(asked.deadline)
	isAlone := !asked.isWaiting && len(c.queue) == 1 && len(c.sent) == 0
	c.mutex.Unlock()
	if sender := c.sender.Load(); !isAlone || sender == nil || !sender.sendOne(asked) {
		c.wake()
	}
	var found answer
	select {
	case found = <-asked.answer:
	case <-ctx.Done():
		if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return answer{err: c.giveUp(asked, ctx.Err())}
		}
		found = <-asked.answer // expire sends an answer if the node does not
	}
	*asked = call{answer: asked.answer}
	spent.Put(asked)
	return found
}

func (c *calls) wake() {
	select {
	case c.hasWork <- struct{}{}:
	default:
	}
}

// giveUp withdraws a call and returns its error. If the call was sent, the next batch cancels it at the node.
func (c *calls) giveUp(asked *call, reason error) *Error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if asked.isWaiting {
		asked.isWaiting = false
		return c.unsent(reason)
	}
	c.wakeForWaiting()
	if i := slices.Index(c.queue, asked); i >= 0 {
		c.queue = slices.Delete(c.queue, i, i+1)
		return c.unsent(reason)
	}
	if c.sent[asked.id] == asked {
		delete(c.sent, asked.id)
		c.cancelled = append(c.cancelled, asked.id)
		c.wake()
	}
	return contextError(reason, true)
}

// unsent returns the error of a call that was never sent.
func (c *calls) unsent(reason error) *Error {
	if c.absence != nil {
		return &Error{Code: "not_connected", Outcome: NotApplied, Message: c.absence.Error(), cause: reason}
	}
	return contextError(reason, false)
}

// streamOpened records that calls can be sent again.
func (c *calls) streamOpened(sender *sender) {
	c.mutex.Lock()
	c.absence = nil
	c.mutex.Unlock()
	c.sender.Store(sender)
}

// takeBatch fills the next message with up to callsMax calls, and marks them as in flight. It reports whether there is
// anything to send.
func (c *calls) takeBatch(batch *wire.CallBatch, names *handles, callsMax int) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.admit()
	if len(c.queue) == 0 && len(c.cancelled) == 0 || c.isLeaving() {
		return false
	}
	names.makeRoom(batchCallsMax)
	size, count, now := 0, 0, time.Now()
	batch.Cancelled, c.cancelled = c.cancelled, nil
	for _, next := range c.queue {
		size += len(next.payload)
		if count > 0 && (size > batchSizeMax || count == callsMax) {
			break
		}
		count++
		c.lastID++
		next.id, next.isSent, next.since = c.lastID, true, now
		c.sent[next.id] = next
		batch.Id = append(batch.Id, next.id)
		batch.Actor = append(batch.Actor, names.ofActor(next.actor))
		batch.Action = append(batch.Action, names.ofAction(next.action))
		batch.TypeUrl = append(batch.TypeUrl, names.ofType(next.typeURL))
		batch.Payload = append(batch.Payload, next.payload)
		batch.TimeoutMs = append(batch.TimeoutMs, timeoutMs(next.deadline.Sub(now)))
		if len(next.metadata) > 0 {
			batch.Extras = append(batch.Extras, &wire.CallExtra{Id: next.id, Metadata: next.metadata, Caller: next.caller})
		}
	}
	c.queue = slices.Delete(c.queue, 0, count)
	batch.Bindings = names.take()
	return true
}

// timeoutMs converts the time until a deadline to a batch's timeout field, in which 0 would mean no deadline.
func timeoutMs(left time.Duration) uint32 { return uint32(max(1, min(left.Milliseconds(), 1<<32-1))) }

var (
	errDraining  = errors.New("the node is shutting down")
	errDismissed = errors.New("the node has stepped aside")
)

// resultMissing stands for the type URL of a retry's reply, if the result of the applied attempt is not stored.
const resultMissing = "result-missing:"

// isLeaving reports whether the node has asked the client to move, and there is another node.
func (c *calls) isLeaving() bool { return c.dismissal != nil || c.refusedAt != 0 && c.hasOther }

// receive delivers replies to their callers, and requeues the calls that the node rejected if the client is leaving it.
// It returns the reason for leaving once no call is in flight, and otherwise nil.
func (c *calls) receive(batch *wire.ReplyBatch, types map[uint32]string) error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.measure(batch.GetId())
	c.wakeForWaiting()
	for _, id := range batch.GetMissingResults() {
		c.end(id, answer{typeURL: resultMissing})
	}
	for i, id := range batch.GetId() {
		found := answer{}
		if i < len(batch.TypeUrl) {
			found.typeURL = types[batch.TypeUrl[i]]
		}
		if i < len(batch.Payload) {
			found.payload = batch.Payload[i]
		}
		c.end(id, found)
	}
	for _, failure := range batch.GetFailures() {
		asked, isRefused := c.sent[failure.Id], failure.Code == wire.ErrorCode_DRAINING && failure.Outcome == wire.Outcome_NOT_APPLIED
		if isRefused && (c.refusedAt == 0 || failure.Id < c.refusedAt) {
			c.refusedAt = failure.Id
		}
		isForStore := failure.Code == wire.ErrorCode_STORAGE_FAILED && failure.Outcome == wire.Outcome_NOT_APPLIED
		if isForStore && failure.Id == noticeID && c.hasOther {
			c.dismissal = fmt.Errorf("%w: %s", errDismissed, failure.Message)
		}
		// Without a dismissal, storage_failed may mean that the handler ran and its write was refused.
		isResent := isRefused && c.isLeaving() || isForStore && c.dismissal != nil
		if isResent && asked != nil {
			c.requeue(asked)
		} else {
			err := failureOf(failure.Code, failure.Outcome, failure.Message, failure.Refusal)
			err.GRPCStatus = failure.GrpcStatus
			c.end(failure.Id, answer{err: err})
		}
	}
	if !c.isLeaving() || len(c.sent) > 0 {
		return nil
	}
	return cmp.Or(c.dismissal, errDraining)
}

func (c *calls) end(id uint64, found answer) {
	if asked := c.sent[id]; asked != nil { // otherwise its caller stopped waiting
		delete(c.sent, id)
		asked.answer <- found
	}
}

func (c *calls) requeue(asked *call) {
	delete(c.sent, asked.id)
	asked.isSent = false
	c.queue = append(c.queue, asked)
}

// streamLost fails the calls in flight, but requeues calls that the node cannot have accepted.
func (c *calls) streamLost(err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, id := range sortedKeys(c.sent) {
		if c.refusedAt != 0 && id > c.refusedAt {
			c.requeue(c.sent[id])
		} else {
			c.end(id, answer{err: maybeApplied("connection_lost", "the connection broke with the call in flight: %v", err)})
		}
	}
	c.refusedAt, c.dismissal, c.cancelled, c.absence = 0, nil, nil, err
}

// awaitsNode reports whether a call is in flight, or the stream is not open yet.
func (c *calls) awaitsNode() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return len(c.sent) > 0 || c.sender.Load() == nil
}

// close fails all remaining calls.
func (c *calls) close() {
	c.streamLost(errors.New("the client was closed"))
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, asked := range append(c.queue, slices.DeleteFunc(c.waiting, isWithdrawn)...) {
		asked.answer <- answer{err: notApplied("not_connected", "the client was closed before the call was sent")}
	}
	c.waiting, c.queue, c.isClosed = nil, nil, true
}
