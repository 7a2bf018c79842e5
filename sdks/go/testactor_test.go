package crdtmesh

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"
)

func expectEqual(t *testing.T, expected, got any) {
	t.Helper()
	if !reflect.DeepEqual(expected, got) {
		t.Errorf("expected %#v, got %#v", expected, got)
	}
}

func newTestCart() *TestActor[*Opaque[[]string]] {
	cart := NewActor("cart", Own[[]string]).Template()
	cart.Handle("put", func(ctx context.Context, state *Opaque[[]string], item string) (int, error) {
		turn := TurnOf(ctx)
		state.Value = append(state.Value, item)
		turn.Effect(turn.Self(), "remind", item, After(time.Hour))
		turn.CancelCall("expire")
		turn.Broadcast("added", item, Keep())
		return Call[int](ctx, turn.Actor("stock"), "price", item)
	})
	cart.Handle("send", func(ctx context.Context, _ *Opaque[[]string]) error {
		return Send(ctx, TurnOf(ctx).Actor("mail"), "send", nil)
	})
	return NewTestActor("shop", cart)
}

func TestTestActorShowsTheStateEffectsAndMessagesOfATurn(t *testing.T) {
	cart := newTestCart()
	cart.Instance, cart.State.Value = "ann", []string{"jam"}
	cart.OnCall = func(call TestCall) (any, error) { return len(call.Argument.(string)), nil }
	turn, err := cart.Call(t.Context(), "put", "tea")
	expectEqual(t, nil, err)
	expectEqual(t, []string{"jam", "tea"}, cart.State.Value)
	expectEqual(t, TestTurn{
		Result:    3,
		Effects:   []TestCall{{System: "shop", Actor: "ann", Template: "cart", Action: "remind", Argument: "tea", Delay: time.Hour}},
		Cancelled: []string{"expire"},
		Messages:  []TestMessage{{Topic: "added", Value: "tea", IsDurable: true}},
	}, turn)
}

func TestTestActorRollsAFailedTurnBackToTheStateThatTheTestSet(t *testing.T) {
	cart, broken := newTestCart(), errors.New("broken")
	cart.State.Value = []string{"jam"}
	cart.OnCall = func(TestCall) (any, error) { return nil, broken }
	_, err := cart.Call(t.Context(), "put", "tea")
	expectEqual(t, true, errors.Is(err, broken))
	expectEqual(t, []string{"jam"}, cart.State.Value)
}

func TestTestActorFailsATurnThatItCannotRun(t *testing.T) {
	for action, code := range map[string]string{"put": "handler_error", "send": "handler_error", "pay": "unknown_action"} {
		_, err := newTestCart().Call(t.Context(), action, "tea")
		expectEqual(t, code, CodeOf(err))
	}
}

func TestHandlerGetsTheNodeNameOfItsTestActor(t *testing.T) {
	till := NewTestActor("shop", NewActor("till", Stateless).Handle("where", func(ctx context.Context, _ *None) (string, error) {
		return TurnOf(ctx).NodeName(), nil
	}))
	till.NodeName = "north"
	turn, err := till.Call(t.Context(), "where", nil)
	expectEqual(t, nil, err)
	expectEqual(t, "north", turn.Result)
}
