package crdtmesh

import (
	"context"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestStateSharesNoVariableWithALaterTurn(t *testing.T) {
	type counts = Opaque[map[string]int]
	defaults, tags := map[string]int{"tea": 1}, map[string]string{}
	cart := NewTestActor("shop", NewActor("cart", Own[map[string]int]).
		Handle("reset", func(_ context.Context, state *counts) error { state.Value, state.Tags = defaults, tags; return nil }).
		Handle("edit", func(_ context.Context, state *counts) error {
			state.Value["tea"]++
			state.Tags["by"] = "ann"
			return nil
		}))
	for _, action := range []string{"reset", "reset", "edit"} { // the second turn stores nothing
		if _, err := cart.Call(t.Context(), action, nil); err != nil {
			t.Fatal(err)
		}
	}
	expectEqual(t, map[string]int{"tea": 1}, defaults)
	expectEqual(t, 0, len(tags))
	expectEqual(t, map[string]int{"tea": 2}, cart.State.Value)
	expectEqual(t, map[string]string{"by": "ann"}, cart.State.Tags)
}

func TestNilCollectionIsStoredAsEmptyAndReadAsNil(t *testing.T) {
	type cart struct {
		Notes, Empty []string
		Counts       map[string]int
		Owner        *string
	}
	value := cart{Empty: []string{}}
	state := Own[cart]()
	expectEqual(t, nil, state.begin())
	state.Value = value
	left, err := state.left()
	expectEqual(t, nil, err)
	text, _ := unwrap(left.GetState().GetValue())
	expectEqual(t, `{"Notes":[],"Empty":[],"Counts":{},"Owner":null}`, string(text))

	state.loadOpaque(&wire.ActorState{State: left.GetState()})
	expectEqual(t, nil, state.begin())
	expectEqual(t, value, state.Value)

	respelt, err := runTurn(jsonType, `{"notes":["a"],"empty":null,"counts":{},"owner":null}`, func(c *cart) { c.Notes = nil })
	expectEqual(t, nil, err)
	expectEqual(t, `{"notes":[],"empty":[],"counts":{},"owner":null}`, respelt)
}
