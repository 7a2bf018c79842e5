package crdtmesh

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// waitingMetadata lists the turns that wait for a call, so that the node can refuse a call that would deadlock.
const waitingMetadata = "crdtmesh.waiting"

// jobTurnPrefix precedes a job among the waiting turns. A job blocks no actor, and is named so that targets hold its IDs.
const jobTurnPrefix = "job:"

// The marks that a node puts before the type URL of a nested call's reply.
const (
	markReplayed  = "replayed"   // an earlier attempt applied the call, and this is its result
	markNotStored = "not-stored" // the same, but the result was not stored
	markDiverged  = "diverged"   // an earlier attempt wrote with another argument
)

// Call makes a nested call: it calls another actor, waits, and decodes the result into the pointer result, which is nil
// if no result is needed. The target sees this actor as its caller, and a call that would deadlock is refused.
//
// If this turn has an operation ID, as jobs and durable calls do, a retry of the turn does not apply the call's write
// again, and gets its first result. A job recognizes its calls by their arguments. If an argument differs between
// attempts, as a random ID does, name the call within this turn with [WithOperationID].
//
// In any turn, the handler itself may retry a named call after the outcome [Unknown]: calls with the same name and
// argument are then applied once, until one of them succeeds.
//
// The code "unreadable_answer" means that the call was applied, but its result does not fit or was not stored.
func (t *Turn) Call(ctx context.Context, actor Actor, action string, argument, result any, options ...CallOption) error {
	if target := reflect.ValueOf(result); result != nil && (target.Kind() != reflect.Pointer || target.IsNil()) {
		return notApplied("invalid_request", "the result of %s: expected the address of a variable or nil, got %T", action, result)
	}
	next, err := actor.prepare(ctx, action, argument, append(slices.Clip(t.withoutIdentity(options)), t.passTrace, t.passWaiting))
	if err != nil {
		return err
	}
	next.caller = t.self.name.id()
	ended := t.identify(&next, argument, result == nil)
	reply := actor.mesh.invoke(ctx, next)
	ended(reply.err)
	if reply.err != nil {
		return reply.err
	}
	mark, typeURL := splitMark(reply.typeURL)
	t.advise(mark)
	if result == nil {
		return nil
	}
	if mark == markNotStored {
		return maybeApplied("unreadable_answer", "%s: an earlier attempt applied this call, but its result was not stored; read it with another call", action)
	}
	return decodeResult(action, typeURL, reply.payload, result)
}

// passWaiting is a CallOption that adds this turn to the waiting turns.
func (t *Turn) passWaiting(chosen *terms) {
	waiting := t.metadata[waitingMetadata]
	if t.turns.nodeRun != "" && !t.isBesideActor {
		own := fmt.Sprintf("%s/%d", t.turns.nodeRun, t.number)
		if t.progress != nil {
			own = jobTurnPrefix + own
		}
		waiting = strings.TrimSpace(waiting + " " + own)
	}
	WithMetadata(waitingMetadata, waiting)(chosen)
}

func splitMark(marked string) (mark, typeURL string) {
	switch mark, typeURL, _ := strings.Cut(marked, ":"); mark {
	case markReplayed, markNotStored, markDiverged:
		return mark, typeURL
	}
	return "", marked
}

// advise warns once for each action whose retry may not have done what its author expects.
func (t *Turn) advise(mark string) {
	var advice string
	switch {
	case mark == markDiverged:
		advice = "a retry wrote with another argument than an earlier attempt, so both calls were applied; if they are the same call, name it with WithOperationID"
	case mark != "" && t.metadata[raisedMetadata] != "" && !t.repeatsCalls:
		advice = "a retry skipped a write that an earlier attempt had applied; a handler that undoes its calls needs ActorType.RepeatCalls"
	default:
		return
	}
	if isFirst(t.self.name.declared() + separator + t.action + separator + advice) {
		t.Logger().Warn("crdtmesh: " + advice)
	}
}
