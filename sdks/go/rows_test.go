package crdtmesh

import (
	"context"
	"testing"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

func TestEqualRowIsSentWithoutThePreviousRowsUnknownFields(t *testing.T) {
	type sale struct{ Cents int }
	sales := NewTestActor("shop", NewActor("sales", Own[sale]).
		Handle("ignore", func(context.Context, *Opaque[sale]) error { return nil }).
		Handle("take", func(ctx context.Context, _ *Opaque[sale]) error { TurnOf(ctx).AddRow(); return nil }))
	actor := &cell{turns: newTurns(t.Context(), &Host{}, nil), id: sales.id(), definition: sales.defined, state: sales.State}
	sales.State.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: jsonType, Value: wrap([]byte(`{"Cents":5,"note":"a"}`))}})
	for _, action := range []string{"ignore", "take"} {
		actor.run(&task{action: action, context: &turnContext{life: t.Context()}})
		if turn, err := sales.Call(t.Context(), action, nil); err != nil || turn.AddsRow != (action == "take") {
			t.Errorf("%s: got %v, %v", action, turn, err)
		}
	}
	effects := actor.turns.answers.take(nil).GetEffects()
	if len(effects) != 1 || !effects[0].GetAddsRow() {
		t.Fatalf("expected one row, got %v", effects)
	}
	if row, _ := unwrap(effects[0].GetHandlerState()); string(row) != `{"Cents":5}` {
		t.Errorf("expected no note, got %s", row)
	}
}
