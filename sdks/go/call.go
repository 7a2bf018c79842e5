package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"example.com/crdtmesh/internal/wire"
)

// Actor names an actor; see [Call].
type Actor struct {
	mesh *Mesh
	name actorName
}

// Actor names an actor of a system.
func (m *Mesh) Actor(system, name string) Actor { return Actor{m, actorName{system, name, ""}} }

// Of marks the actor as an instance of a template. Calling it spawns it if necessary.
func (a Actor) Of(template string) Actor {
	a.name.parent = template
	return a
}

// String returns SYSTEM/NAME, or "" for the zero Actor.
func (a Actor) String() string {
	if a.name == (actorName{}) {
		return ""
	}
	return a.name.system + "/" + a.name.name
}

func (m *Mesh) named(id *wire.ActorId) Actor {
	return Actor{m, actorName{id.GetSystem(), id.GetName(), id.GetParent()}}
}

type terms struct {
	metadata  map[string]string
	identity  map[string]string // the part of metadata that withIdentity has set
	scheduled int64             // milliseconds from now or since 1970; 0 for immediately
	err       error
}

// CallOption is an option of [Call], [Send] and [Turn.Effect].
type CallOption func(*terms)

func termsOfCall(options []CallOption) terms {
	if len(options) == 0 {
		return terms{}
	}
	chosen := terms{}
	for _, choose := range options {
		choose(&chosen)
	}
	return chosen
}

const operationMetadata = "crdtmesh.operation"

// WithOperationID sets an idempotency key. A retry with the same id, at the same node and within ten minutes, is not
// applied again and returns the first result. A result above 8 KiB is not stored, so the retry fails with
// [ErrResultMissing], unless the result type is struct{}. The id of another action fails with "invalid_request".
func WithOperationID(id string) CallOption { return withIdentity(operationMetadata, id) }

const existingMetadata = "crdtmesh.existing"

// Existing calls an instance only if it exists. Otherwise the call is refused with the reason "unknown_instance".
func Existing() CallOption { return WithMetadata(existingMetadata, "true") }

// WithMetadata adds metadata for the handler or the node. For example, "crdtmesh.write" with "majority" waits for a
// majority of the nodes.
func WithMetadata(name, text string) CallOption {
	return func(t *terms) {
		if t.metadata == nil {
			t.metadata = map[string]string{}
		}
		t.metadata[name] = text
	}
}

// Call calls an action and waits for its result. The argument (nil for none) and the result are sent as JSON, except
// for []byte and protobuf messages. If the context has no deadline, the timeout is ten seconds.
func Call[T any](ctx context.Context, actor Actor, action string, argument any, options ...CallOption) (T, error) {
	var result T
	options, ended := clientOptions(ctx, actor, action, argument, options)
	next, err := actor.prepare(ctx, action, argument, options)
	if err != nil {
		return result, err
	}
	reply := actor.mesh.invoke(ctx, next)
	ended(reply.err)
	if reply.err != nil {
		return result, reply.err
	}
	if reply.typeURL == resultMissing {
		return result, missingResult(action, &result)
	}
	err = decodeResult(action, reply.typeURL, reply.payload, &result)
	return result, err
}

// ErrResultMissing means that an earlier attempt with the call's operation id was applied, but that its result is not
// stored. Do not retry: once the id has expired, a retry would be applied again.
var ErrResultMissing = errors.New("an earlier attempt was applied, but its result was not stored " +
	"(the limit is 8192 bytes); read it with another call")

// isDiscarded reports whether the caller takes no result.
func isDiscarded(result any) bool {
	switch result.(type) {
	case *struct{}, *None:
		return true
	}
	return false
}

// missingResult returns the error of a retry whose result is not stored, or nil if the caller takes no result.
func missingResult(action string, result any) error {
	if isDiscarded(result) {
		return nil
	}
	return fmt.Errorf("%s: %w", action, ErrResultMissing)
}

func decodeResult(action, typeURL string, payload []byte, result any) error {
	if isDiscarded(result) {
		return nil
	}
	decode := decodePayload
	if typeURL == stateType {
		decode = decodeState
	}
	if err := decode(typeURL, payload, result); err != nil {
		return maybeApplied("unreadable_answer", "%s was done, but its answer can't be read: %v", action, err)
	}
	return nil
}

// prepare encodes and checks a call.
func (a Actor) prepare(ctx context.Context, action string, argument any, options []CallOption) (call, error) {
	chosen := termsOfCall(options)
	if chosen.scheduled != 0 {
		return call{}, notApplied("invalid_request", "%s: a delayed call has no reply; use Send", action)
	}
	typeURL, payload, err := encodePayload(argument)
	if err == nil {
		err = a.checkSize(action, payload, chosen.metadata)
	}
	if err != nil {
		return call{}, notApplied("invalid_request", "the argument of %s: %v", action, err)
	}
	if ctx.Err() != nil {
		return call{}, contextError(ctx.Err(), false)
	}
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		deadline = time.Now().Add(defaultTimeout)
	}
	return call{
		actor: a.name, action: action, typeURL: typeURL, payload: payload, deadline: deadline, metadata: chosen.metadata,
	}, nil
}

// checkSize rejects a call that is too large or not valid UTF-8. Sending it would fail all calls on the stream.
func (a Actor) checkSize(action string, payload []byte, metadata map[string]string) error {
	size := len(payload)
	texts := []string{a.name.system, a.name.name, a.name.parent, action}
	for name, text := range metadata {
		texts = append(texts, name, text)
	}
	for _, text := range texts {
		size += len(text)
	}
	if err := checkUTF8("names and metadata", texts...); err != nil {
		return err
	}
	if size > callSizeMax {
		return fmt.Errorf("a call of %d bytes exceeds %d; send less at a time", size, callSizeMax)
	}
	return nil
}

// checkUTF8 returns an error if a text is not UTF-8. Such a text would make its whole batch unencodable.
func checkUTF8(what string, texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return fmt.Errorf("%s must be UTF-8, got %.40q", what, text)
		}
	}
	return nil
}
