package crdtmesh

import (
	"context"
	"iter"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// Event is one event in an actor's history; see [History].
type Event[T any] struct {
	// Place is the sequence number, starting at 1.
	Place uint64
	At    time.Time
	// Caller is an actor, a user as ROLE/NAME, "local" for the node's machine, or node/NAME for somebody at another node.
	Caller string
	// Action is the action that ran.
	Action string
	// Name is the name of the event's class. It is empty if the call itself is the event; Value is then its argument.
	Name  string
	Value T
}

// History yields an actor's events after a sequence number (0 for all). With follow, it keeps yielding new events until
// the context ends:
//
//	for event, err := range crdtmesh.History[any](ctx, mesh.Actor("shop", "ann"), 0, false) { ... }
//
// All events are confirmed by a majority. An event that is not a T is yielded with an error.
func History[T any](ctx context.Context, actor Actor, after uint64, follow bool) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		request, life := &wire.HistoryRequest{Actor: actor.name.id(), After: after, Limit: 1024}, uint64(0)
		for {
			wait := time.Duration(request.GetWaitMs()) * time.Millisecond
			page, err := patiently[wire.HistoryRequest, wire.HistoryResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/History", request, wait)
			if err != nil {
				yield(Event[T]{}, err)
				return
			}
			if life != 0 && life != page.GetLife() { // the actor was deleted and recreated
				life, request.After = page.GetLife(), 0
				continue
			}
			life, request.After = page.GetLife(), max(request.GetAfter(), page.GetBeginning().GetPlace())
			for _, told := range page.GetEvents() {
				event := Event[T]{
					Place: told.GetPlace(), At: time.UnixMilli(told.GetAtMs()), Caller: told.GetCaller(), Action: told.GetAction(), Name: told.GetName(),
				}
				err := decodePayload(told.GetValue().GetTypeUrl(), told.GetValue().GetValue(), &event.Value)
				if err != nil {
					err = notApplied("unreadable_answer", "event %d of %s can't be read: %v", event.Place, actor, err)
				}
				if !yield(event, err) {
					return
				}
				request.After = event.Place
			}
			if request.GetAfter() >= page.GetLast() {
				if !follow {
					return
				}
				request.WaitMs = uint32(jobWait.Milliseconds())
			}
		}
	}
}
