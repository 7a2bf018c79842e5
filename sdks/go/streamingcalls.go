package crdtmesh

import (
	"errors"
	"strings"
	"sync"

	"example.com/crdtmesh/internal/wire"
)

// streamMetadata has a turn's role in a stream: open:ID, next:ID, send:ID, done:ID or close:ID.
const streamMetadata = "crdtmesh.stream"

// restingCallsMax limits the open calls without a step in flight, whose readers may have died. The node limits the others.
const restingCallsMax = 1_024

// errStreamLost fails a step without a stream. It is not logged: the node pulls ahead, so steps also arrive after the end.
var errStreamLost = errors.New("the stream is lost because its host restarted; call again")

// streamingCalls are the open streaming calls of one host stream.
type streamingCalls struct {
	mutex sync.Mutex
	open  map[string]*openCall
}

type openCall struct {
	*streamingCall
	lastTurn      uint64 // the number of its latest step
	stepsInFlight int
}

// route gives a task its step if it belongs to a stream. It returns the cell in whose queue the task waits.
func (s *streamingCalls) route(next *task, actor *cell) *cell {
	command, id, isStep := strings.Cut(next.context.metadata[streamMetadata], ":")
	if !isStep || actor.definition == nil {
		return actor
	}
	handle := actor.definition.handlers[next.action]
	if handle == nil || handle.streaming == nil {
		return actor
	}
	next.step = &step{calls: s, command: command, id: id}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if command == "open" {
		s.begin(id, handle.streaming, actor)
	}
	call := s.open[id]
	// A stateful actor gets another cell if the node has abandoned one of its turns.
	if call == nil || actor.hasState() && call.cell != actor {
		s.remove(id)
		return actor
	}
	call.lastTurn = next.turn
	call.stepsInFlight++
	next.context.isBesideActor = !actor.hasState()
	return call.cell
}

// begin needs the mutex.
func (s *streamingCalls) begin(id string, handler *streamingHandler, actor *cell) {
	s.remove(id)
	if len(s.open) >= restingCallsMax {
		s.evict()
	}
	if !actor.hasState() { // its streams may wait for long, so each has its own queue
		actor = newCell(actor.turns, actor.id)
	}
	s.open[id] = &openCall{streamingCall: newStreamingCall(handler, actor)}
}

// evict closes the least recently used of the resting calls if they are at their limit. It needs the mutex.
func (s *streamingCalls) evict() {
	resting, oldest := 0, ""
	for id, call := range s.open {
		if call.stepsInFlight > 0 {
			continue
		}
		resting++
		if oldest == "" || call.lastTurn < s.open[oldest].lastTurn {
			oldest = id
		}
	}
	if resting >= restingCallsMax {
		s.remove(oldest)
	}
}

// remove forgets a call, and queues the end of its handler. It needs the mutex.
func (s *streamingCalls) remove(id string) {
	if call := s.open[id]; call != nil {
		delete(s.open, id)
		call.cell.add(task{discarded: call.streamingCall})
	}
}

func (s *streamingCalls) find(id string) *openCall {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.open[id]
}

// heldCell returns the cell whose state an open call of this actor holds, because a passivated actor must continue with
// that object. It returns nil if there is none, or if an abandoned handler still runs in it.
func (s *streamingCalls) heldCell(actor actorName) *cell {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, call := range s.open {
		if held := call.cell; held.hasState() && nameOf(held.id) == actor && !held.isInHandler.Load() {
			return held
		}
	}
	return nil
}

// close ends all calls, because the host's stream has ended.
func (s *streamingCalls) close() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for id := range s.open {
		s.remove(id)
	}
}

// step is the role of one turn in a streaming call.
type step struct {
	calls       *streamingCalls
	command, id string
	hasStarted  bool
	isLast      bool
}

func (s *step) run(turn *task) (item *wire.StreamItem, err error) {
	s.hasStarted = true
	call := s.calls.find(s.id)
	if call == nil {
		return nil, errStreamLost
	}
	readsRequests := call.handler.requests != nil
	isEarly := readsRequests && turn.typeURL == "" // opened before the first request
	switch {
	case s.command == "close":
		s.isLast = true
		return call.closeIn(turn.context)
	case s.command == "done":
		call.hasAllRequests = true
	case call.handler.request != nil && (s.command == "send" || s.command == "open" && !isEarly):
		if call.request, err = turn.argument(call.handler.request); err != nil {
			return nil, err
		}
	}
	if item, err = call.advance(turn.context); err != nil {
		return nil, err
	}
	s.isLast, item.ReadsRequests = item.IsEnd, readsRequests
	return item, nil
}

// finish ends the call after its last step, or after a failure.
func (s *step) finish(turn *task, actor *cell) {
	hasFailed := actor.succeededTurn != turn.turn
	// After the node has cancelled the steps that it pulled ahead, it sends close, whose turn commits the cleanup.
	awaitsClose := actor.hasState() && !s.hasStarted && turn.context.hasEnded() && s.command != "open" && s.command != "close"
	s.calls.mutex.Lock()
	defer s.calls.mutex.Unlock()
	if s.isLast || hasFailed && !awaitsClose {
		s.calls.remove(s.id)
	} else if call := s.calls.open[s.id]; call != nil {
		call.stepsInFlight--
	}
}
