package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// delayMax is the longest delay. On the wire a number below 10^11 milliseconds is a delay, and a greater one a time.
const delayMax = 366 * 24 * time.Hour

const storeMetadata = "crdtmesh.store"

// After delays a call, which makes it durable; see [Send] and [Turn.Effect].
func After(delay time.Duration) CallOption {
	return func(t *terms) {
		if t.scheduled = max(1, int64((delay+time.Millisecond-1)/time.Millisecond)); delay < 0 || delay > delayMax {
			t.err = fmt.Errorf("expected a delay of 0 to %v, got %v; use AtTime for later times", delayMax, delay)
		}
	}
}

// AtTime delays a call until a time, which makes it durable; see [Send] and [Turn.Effect].
func AtTime(due time.Time) CallOption {
	return func(t *terms) {
		if t.scheduled = due.UnixMilli(); t.scheduled < 1e11 {
			t.err = fmt.Errorf("expected a time after 1973, got %v", due)
		}
	}
}

// WithCallID makes a call durable, and names it for [Mesh.CancelCall] and [Turn.CancelCall]. It replaces a waiting call with this ID.
func WithCallID(id string) CallOption {
	return func(t *terms) {
		withIdentity(callIDMetadata, id)(t)
		t.scheduled = max(1, t.scheduled)
	}
}

// Expires makes a call durable. No attempt starts later than this after the due time; the call then becomes a dead
// letter. It also applies to the occurrences of a [Schedule], but not to jobs.
func Expires(limit time.Duration) CallOption {
	return func(t *terms) {
		WithMetadata("crdtmesh.expires", fmt.Sprint(limit.Milliseconds()))(t)
		t.scheduled = max(1, t.scheduled)
		if err := checkExpires(limit); err != nil {
			t.err = err
		}
	}
}

func checkExpires(limit time.Duration) error {
	if limit < time.Millisecond {
		return fmt.Errorf("expected an expiry of 1ms or more, got %v", limit)
	}
	return nil
}

// StoredAt makes a call durable, and makes [Send] or [Submit] wait until it is stored at a consistency level. With
// "majority", the work survives the loss of the accepting node's disk. It has no effect on the calls of a [Turn].
func StoredAt(level string) CallOption {
	return func(t *terms) {
		WithMetadata(storeMetadata, level)(t)
		t.scheduled = max(1, t.scheduled)
	}
}

// Send makes a one-way call, and returns when the call is in the actor's mailbox. With [After] or [AtTime], the call is
// durable, and Send returns when it is on disk. The node that has the actor at the due time makes the call, and it is
// retried if that node fails.
func Send(ctx context.Context, actor Actor, action string, argument any, options ...CallOption) (err error) {
	options, ended := clientOptions(ctx, actor, action, argument, options)
	defer func() { ended(err) }()
	request, err := actor.invocation(action, argument, options)
	if err != nil {
		return notApplied("invalid_request", "%v", err)
	}
	_, err = ask[wire.InvocationRequest, wire.InvocationResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/Invoke", request)
	return err
}

// invocation builds the request for a one-way call.
func (a Actor) invocation(action string, argument any, options []CallOption) (*wire.InvocationRequest, error) {
	chosen := termsOfCall(options)
	if chosen.err != nil {
		return nil, chosen.err
	}
	if a.name.name == "" || action == "" {
		return nil, errors.New("expected the names of an actor and an action")
	}
	value, err := anyOf(argument)
	if err == nil {
		err = a.checkSize(action, value.GetValue(), chosen.metadata)
	}
	if err != nil {
		return nil, fmt.Errorf("the argument of %s: %w", action, err)
	}
	request := &wire.InvocationRequest{
		System: &wire.ActorSystem{Name: a.name.system}, Actor: &wire.Actor{Id: a.name.id()},
		ActionName: action, Metadata: chosen.metadata, ScheduledTo: chosen.scheduled, Async: true,
	}
	if value != nil {
		request.Payload = &wire.InvocationRequest_Value{Value: value}
	}
	return request, nil
}
