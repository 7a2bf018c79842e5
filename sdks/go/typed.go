package crdtmesh

import (
	"context"
	"iter"

	"example.com/crdtmesh/internal/wire"
)

// GetAs reads the state of a single-writer actor without calling it: GetAs[Cart](ctx, mesh.State("shop", "ann").Of("cart")).
// It returns nil if no state is stored, and the code "unreadable_answer" if the state is not a T. Upcasters do not run.
func GetAs[T any](ctx context.Context, key Key, options ...StateOption) (*T, error) {
	typeName := ""
	if termsOf(options).level == wire.Level_LEVEL_MAJORITY {
		typeName = "LWWRegister" // a quorum read needs the type that stores the state
	}
	entry, err := key.Get(ctx, typeName, options...)
	if err != nil {
		return nil, err
	}
	return checkedStateIn[T](key.mesh, entry)
}

// WatchAs is like [Key.Watch], but yields states as [GetAs] returns them. It ends after an error.
func WatchAs[T any](ctx context.Context, key Key) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		for entry, err := range key.Watch(ctx, "") {
			var state *T
			if err == nil {
				state, err = checkedStateIn[T](key.mesh, entry)
			}
			if !yield(state, err) || err != nil {
				return
			}
		}
	}
}

// checkedStateIn is like stateIn, but checks the type of a state that is a binary message.
func checkedStateIn[T any](mesh *Mesh, entry *Entry) (*T, error) {
	if entry == nil {
		return nil, nil
	}
	if typeURL, _, isOpaque := opaqueParts(entry.Value); isOpaque {
		if err := mesh.checkMessageType(typeURL, new(T)); err != nil {
			return nil, notApplied("unreadable_answer", "the state: %v", err)
		}
	}
	return stateIn[T](entry)
}

func stateIn[T any](entry *Entry) (state *T, err error) {
	if entry == nil || entry.Value == nil {
		return nil, nil
	}
	state = new(T)
	switch typeURL, payload, isOpaque := opaqueParts(entry.Value); {
	case !isOpaque:
		*state, err = As[T](entry.Value)
	case typeURL == "": // the actor has stored only tags
		return nil, nil
	default:
		err = decodePayload(typeURL, payload, state)
		if err != nil && isJSON(typeURL) {
			text, _ := unwrap(payload)
			_, err = unmarshalStored(text, state)
		}
	}
	if err != nil {
		return nil, notApplied("unreadable_answer", "the state is not a %T: %v", *state, err)
	}
	return state, nil
}

// opaqueParts unpacks a single-writer state, which is stored as type URL, bytes and tags.
func opaqueParts(value any) (typeURL string, payload []byte, isOpaque bool) {
	parts, _ := value.([]any)
	typeURL, isText := at(parts, 0).(string)
	payload, isBytes := at(parts, 1).([]byte)
	return typeURL, payload, len(parts) == 3 && isText && isBytes
}
