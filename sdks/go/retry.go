package crdtmesh

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"example.com/crdtmesh/internal/wire"
)

const (
	retryAttemptsMax       = 1_000_000
	retryBackoffMax        = 30 * 24 * time.Hour
	retryBackoffDefault    = time.Second
	retryMaxBackoffDefault = 5 * time.Minute
)

// Retry says how an action is retried when it returns an error as a job, a durable call or a subscriber; see [ActorType.Retry].
// The pause doubles after each failed attempt, and is shortened by up to a quarter. A refusal is not retried.
type Retry struct {
	// Attempts is the most attempts, including the first.
	Attempts int
	// Backoff is the first pause; one second if it is zero.
	Backoff time.Duration
	// MaxBackoff is the longest pause; if it is zero, five minutes or Backoff, whichever is longer.
	MaxBackoff time.Duration
	// On reports whether an error is worth retrying; nil retries all errors. Panics are always retried.
	//
	// If it accepts [ErrRightsUnreachable] but not every [ErrInsufficientRights], a sale whose stock is at an absent node
	// is retried too, with its whole handler. That error arises at the node, after the handler has returned, where On
	// cannot be called. [Mesh.Serve] therefore calls On in advance with a sample of each error, and registers the answer.
	// On must depend only on its argument, and should neither count nor log errors.
	On func(error) bool
}

// Retry gives an action a retry policy. After its last attempt a task becomes a dead letter.
func (a *ActorType[S]) Retry(action string, policy Retry) *ActorType[S] {
	if policy.Backoff == 0 {
		policy.Backoff = retryBackoffDefault
	}
	if policy.MaxBackoff == 0 {
		policy.MaxBackoff = max(policy.Backoff, retryMaxBackoffDefault)
	}
	if err := policy.check(); err != nil {
		a.refuse("actor %s, action %s: %w", a.name, action, err)
	}
	if a.retries == nil {
		a.retries = map[string]Retry{}
	}
	a.retries[action] = policy
	return a
}

// RepeatCalls makes an action's attempt after an error apply each [Turn.Call] again, which suits a job that undoes its
// calls before it fails. After a crash they are still deduplicated. Call it after [ActorType.Handle].
func (a *ActorType[S]) RepeatCalls(action string) *ActorType[S] {
	if handle := a.handlers[action]; handle != nil {
		handle.repeatsCalls = true
	} else {
		a.refuse("actor %s has no action %q for RepeatCalls; call Handle first", a.name, action)
	}
	return a
}

// declareRepeats names the actions that have [ActorType.RepeatCalls], which the node needs for their pipes and forwards,
// and those that it must repeat after [ErrRightsUnreachable].
func (a *ActorType[S]) declareRepeats(declared *wire.Actor) error {
	return errors.Join(
		tagActions(declared, "crdtmesh.repeat-calls", a.handlers, func(h *handler) bool { return h.repeatsCalls }),
		tagActions(declared, "crdtmesh.retry-unreachable", a.retries, Retry.namesUnreachable),
	)
}

// tagActions sets a tag to the list of the matching actions, if there are any.
func tagActions[T any](declared *wire.Actor, tag string, byAction map[string]T, matches func(T) bool) error {
	actions := slices.DeleteFunc(sortedKeys(byAction), func(action string) bool { return !matches(byAction[action]) })
	if len(actions) == 0 {
		return nil
	}
	text, err := json.Marshal(actions)
	if err == nil {
		setTag(declared, tag, string(text))
	}
	return err
}

// namesUnreachable reports whether On asks for [ErrRightsUnreachable] itself.
func (r Retry) namesUnreachable() bool {
	defer func() { _ = recover() }() // On may assert the type of its handler's errors
	other := Error{Code: "invalid_operation", Outcome: NotApplied, Reason: "insufficient_rights"}
	unreachable := other
	unreachable.Values = map[string]any{"cause": "unreachable"}
	return r.On != nil && r.On(&unreachable) && !r.On(&other)
}

func (r Retry) check() error {
	if r.Attempts < 1 || r.Attempts > retryAttemptsMax {
		return fmt.Errorf("expected 1 to %d attempts, got %d", retryAttemptsMax, r.Attempts)
	}
	if r.Backoff < 0 || r.MaxBackoff < r.Backoff || r.MaxBackoff > retryBackoffMax {
		return fmt.Errorf("expected 0 <= Backoff <= MaxBackoff <= %v, got %v and %v", retryBackoffMax, r.Backoff, r.MaxBackoff)
	}
	return nil
}

// declared returns the policy in the format of the tag crdtmesh.retry.
func (r Retry) declared() [3]int64 {
	return [3]int64{int64(r.Attempts), r.Backoff.Milliseconds(), r.MaxBackoff.Milliseconds()}
}

// Attempt is the number of this attempt of a job, a durable call or a durable message, counted from 1. For calls and messages the
// count restarts when another node takes them over.
func (t *Turn) Attempt() int {
	attempt, _ := strconv.Atoi(t.metadata["crdtmesh.attempt"])
	return max(1, attempt)
}
