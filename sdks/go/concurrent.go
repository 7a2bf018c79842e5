package crdtmesh

import (
	"fmt"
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
// take one call at a time.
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

// overlaps reports whether a call of an action runs beside the actor's other calls.
func (c *cell) overlaps(action string) bool {
	if c.definition == nil {
		return false
	}
	handle := c.definition.handlers[action]
	return handle != nil && handle.overlaps
}
