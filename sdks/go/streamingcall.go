package crdtmesh

import (
	"context"
	"errors"
	"io"
	"reflect"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

// streamingCall is one call of a contract's streaming method. The node pulls it with ordinary turns, called steps. A
// step runs the handler until it sends a response, waits for a request, or returns.
//
// The handler has a goroutine of its own, but is a coroutine of its cell's worker: if it has a state, only one of the
// two runs at a time. Other turns can therefore use the state between the steps, without a lock.
type streamingCall struct {
	handler *streamingHandler
	cell    *cell        // has the handler's state, and the queue of the steps
	context *turnContext // the handler's context in all steps; nil before the first

	request        reflect.Value // has arrived and is not read yet; the node sends one only if the handler waits for it
	hasAllRequests bool

	pausing  sync.Mutex            // held in pause, in case several goroutines of the handler send
	paused   chan *wire.StreamItem // from the handler, with the result of the step
	resumed  chan struct{}         // to the handler
	isClosed atomic.Bool

	returned chan struct{} // closed when result and err are set
	result   any
	err      error
}

func newStreamingCall(handler *streamingHandler, actor *cell) *streamingCall {
	return &streamingCall{
		handler: handler, cell: actor,
		paused: make(chan *wire.StreamItem), resumed: make(chan struct{}), returned: make(chan struct{}),
	}
}

// advance runs one step.
func (c *streamingCall) advance(turn *turnContext) (*wire.StreamItem, error) {
	if c.context == nil {
		c.context = &turnContext{Turn: turn.Turn, life: turn.life}
		go c.runHandler()
	} else {
		c.context.number = turn.number
		c.resume()
	}
	defer context.AfterFunc(turn, c.context.end)()
	// With a state, a step lasts until the handler pauses, even if its reader has gone.
	var abandoned <-chan struct{}
	if !c.cell.hasState() {
		abandoned = turn.Done()
	}
	select {
	case item := <-c.paused:
		if turn.hasEnded() {
			return c.closeIn(turn)
		}
		return item, c.moveEffects(turn)
	case <-c.returned:
		return c.lastItem(turn)
	case <-abandoned:
		return nil, turn.Err()
	}
}

func (c *streamingCall) lastItem(turn *turnContext) (item *wire.StreamItem, err error) {
	if c.err != nil {
		return nil, c.err
	}
	item = &wire.StreamItem{IsEnd: true}
	if c.handler.send == nil {
		item.Value, err = responseOf(c.result)
	}
	return item, errors.Join(err, c.moveEffects(turn))
}

// closeIn ends a paused handler whose reader has gone. If it has a state, its cleanup belongs to this turn.
func (c *streamingCall) closeIn(turn *turnContext) (*wire.StreamItem, error) {
	end := &wire.StreamItem{IsEnd: true}
	if c.context == nil || !c.cell.hasState() {
		return end, nil
	}
	c.context.number = turn.number
	c.close()
	if c.err != nil && !errors.Is(c.err, context.Canceled) {
		return nil, c.err
	}
	return end, c.moveEffects(turn)
}

// discard ends the handler outside of a turn, so the changes of its cleanup are dropped. Only the cell's worker calls it.
func (c *streamingCall) discard() {
	switch {
	case c.context == nil:
	case c.cell.hasState():
		c.close()
		c.cell.state.rollBack()
	default:
		go c.close()
	}
}

// close cancels the handler, and waits until it has returned.
func (c *streamingCall) close() {
	c.isClosed.Store(true)
	c.context.end()
	for {
		select {
		case <-c.paused:
		case c.resumed <- struct{}{}:
		case <-c.returned:
			return
		}
	}
}

func (c *streamingCall) resume() {
	select {
	case c.resumed <- struct{}{}:
	case <-c.returned:
	}
}

// moveEffects gives a turn the effects that the handler has requested in its step.
func (c *streamingCall) moveEffects(turn *turnContext) error {
	turn.requested, c.context.requested = c.context.requested, requested{}
	if turn.workflow.GetRouting() != nil {
		return errors.New("a stream can't pipe or forward; use Turn.Call")
	}
	return nil
}

// The methods below run in the handler's goroutine.

func (c *streamingCall) runHandler() {
	defer close(c.returned)
	defer c.context.end()
	hasReturned := false
	defer func() {
		if reason := recover(); !hasReturned {
			c.context.Logger().Error("crdtmesh: a handler panicked", "reason", reason, "stack", string(debug.Stack()))
			c.err = errors.New(describe(reason))
		}
	}()
	c.result, c.err = c.handler.call(c.context, c.cell.state, c)
	hasReturned = true
}

func (c *streamingCall) send(response any) error {
	value, err := responseOf(response)
	if err != nil {
		return err
	}
	return c.pause(&wire.StreamItem{Value: value})
}

func (c *streamingCall) receive() (request reflect.Value, err error) {
	for !c.request.IsValid() {
		if c.hasAllRequests {
			return request, io.EOF
		}
		if err := c.pause(&wire.StreamItem{WantsRequest: true}); err != nil {
			return request, err
		}
	}
	request, c.request = c.request, reflect.Value{}
	return request, nil
}

// pause ends the step with an item, and waits for the next step. It returns an error if the call is over.
func (c *streamingCall) pause(item *wire.StreamItem) error {
	c.pausing.Lock()
	defer c.pausing.Unlock()
	if c.isClosed.Load() {
		return context.Canceled
	}
	// A goroutine that the handler has left behind must not wait forever.
	select {
	case c.paused <- item:
	case <-c.returned:
	}
	select {
	case <-c.resumed:
	case <-c.returned:
	}
	return c.context.Err()
}

// responseOf encodes a response. nil is an empty message, and not the lack of a response.
func responseOf(value any) (*anypb.Any, error) {
	typeURL, payload, err := encodePayload(value)
	return &anypb.Any{TypeUrl: typeURL, Value: payload}, err
}
