package crdtmesh

import (
	"fmt"
	"log/slog"
	"slices"

	"example.com/crdtmesh/internal/wire"
)

const (
	concurrentTag     = "crdtmesh.concurrent"
	concurrentDefault = 256
	concurrentMax     = 4096
)

// Concurrent lets the calls of a [Stateless] actor overlap, each in a goroutine of its own. A call runs at the node that
// received it, if that node has a host. The optional limit is how many calls this host runs at once, for all actions and
// instances together: 256 by default, and at most 4096. Further calls wait. Actions of [ActorType.ListenInOrder] still
// take one call at a time. On a node before version 0.6.0 all actions do, and the host logs a warning.
func (a *ActorType[S]) Concurrent(limit ...int) *ActorType[S] {
	a.concurrency = concurrentDefault
	if len(limit) > 0 {
		a.concurrency = limit[0]
	}
	if len(limit) > 1 || a.concurrency < 1 || a.concurrency > concurrentMax {
		a.refuse("actor %s: Concurrent expects one limit of 1 to %d calls, got %v", a.name, concurrentMax, limit)
	}
	return a
}

// declareConcurrency adds the limit to a declaration, and marks the handlers whose calls overlap.
func (a *ActorType[S]) declareConcurrency(declared *wire.Actor) error {
	if a.concurrency == 0 {
		return nil
	}
	if declared.GetSettings().GetStateful() {
		const advice = "use a template, whose instances run in parallel"
		return fmt.Errorf("actor %s: Concurrent is for stateless actors, because the turns of a state run one at a time; %s", a.name, advice)
	}
	setTag(declared, concurrentTag, fmt.Sprint(a.concurrency))
	for action, handle := range a.handlers {
		handle.overlaps = !slices.Contains(a.inOrder, action)
	}
	return nil
}

// overlaps reports whether a call of an actor's action runs beside its other calls.
func (t *turns) overlaps(actor *cell, action string) bool {
	if !t.knowsConcurrent || actor.definition == nil {
		return false
	}
	handle := actor.definition.handlers[action]
	return handle != nil && handle.overlaps
}

// warnOfSerialActors reports the concurrent actors of a host whose node is too old for them.
func (h *Host) warnOfSerialActors() {
	for _, name := range sortedKeys(h.actors) {
		if h.actors[name].declared.GetMetadata().GetTags()[concurrentTag] != "" {
			const text = "crdtmesh: actor %s takes one call at a time, because Concurrent needs a node of version 0.6.0"
			slog.Warn(fmt.Sprintf(text, name))
		}
	}
}
