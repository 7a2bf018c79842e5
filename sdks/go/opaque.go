package crdtmesh

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

// Opaque is a state that nodes store as uninterpreted JSON. The actor runs on one node at a time. A handler changes
// Value and Tags in place or assigns new values.
type Opaque[T any] struct {
	Value T
	// Tags are strings that are stored with the state.
	Tags map[string]string

	typeURL    string
	text       []byte
	tags       map[string]string
	nextText   []byte
	isUnloaded bool
}

// Own makes the state of an actor your own type, such as a struct. It must round-trip through encoding/json.
func Own[T any]() *Opaque[T] { return &Opaque[T]{isUnloaded: true} }

func (*Opaque[T]) typeName() string { return "" }

func (o *Opaque[T]) load(*wire.Data) error {
	return fmt.Errorf("expected an opaque state, got a replicated one")
}

func (o *Opaque[T]) change(_, _ []*wire.Data) error { return o.load(nil) }

func (o *Opaque[T]) done() []byte { return nil }

// loadOpaque stores the node's state, which the next turn decodes.
func (o *Opaque[T]) loadOpaque(state *wire.ActorState) {
	o.typeURL, o.text, o.tags = state.GetState().GetTypeUrl(), nil, state.GetTags()
	if o.typeURL != "" {
		o.text, _ = unwrap(state.GetState().GetValue())
	}
	o.isUnloaded = true
}

// begin makes Value and Tags ready for a turn.
func (o *Opaque[T]) begin() error {
	if !o.isUnloaded {
		return nil
	}
	o.Value, o.Tags = *new(T), maps.Clone(o.tags)
	if o.Tags == nil {
		o.Tags = map[string]string{}
	}
	if o.typeURL != "" {
		if !isJSON(o.typeURL) {
			return fmt.Errorf("the state is a %s, and this SDK reads JSON", o.typeURL)
		}
		if err := json.Unmarshal(o.text, &o.Value); err != nil {
			return fmt.Errorf("the state doesn't fit %T: %w; it was written by another version of the code", o.Value, err)
		}
	}
	// Re-encode for later comparisons, because other code may have encoded an equal state differently.
	var err error
	o.text, err = json.Marshal(o.Value)
	o.isUnloaded = err != nil
	return err
}

// left returns the state and tags to send to the node, or nil if the turn changed neither.
func (o *Opaque[T]) left() (*wire.ActorState, error) {
	text, err := json.Marshal(o.Value)
	if err != nil {
		return nil, fmt.Errorf("the state that the handler left has no JSON form: %w", err)
	}
	o.nextText = text
	isSame := bytes.Equal(text, o.text)
	if isSame && maps.Equal(o.Tags, o.tags) {
		return nil, nil
	}
	for name, tag := range o.Tags {
		if err := checkUTF8("tags", name, tag); err != nil {
			return nil, err
		}
	}
	state := &wire.ActorState{Tags: maps.Clone(o.Tags)} // the next turn may change Tags before this answer is sent
	if !isSame {
		state.State = &anypb.Any{TypeUrl: jsonType, Value: wrap(text)}
	}
	return state, nil
}

func (o *Opaque[T]) commit() {
	if o.nextText != nil {
		o.typeURL, o.text, o.tags, o.nextText = jsonType, o.nextText, maps.Clone(o.Tags), nil
	}
}

func (o *Opaque[T]) rollBack() { o.isUnloaded, o.nextText = true, nil }

// opaqueState has the methods that the host needs for an Opaque, in addition to those of State.
type opaqueState interface {
	loadOpaque(state *wire.ActorState)
	begin() error
	left() (*wire.ActorState, error)
}
