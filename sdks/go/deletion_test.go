package crdtmesh

import (
	"context"
	"errors"
	"strings"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func closing[S State](actor *ActorType[S]) *ActorType[S] {
	for _, action := range []string{"close", "init"} {
		actor.Handle(action, func(ctx context.Context, _ S, fails bool) error {
			TurnOf(ctx).Delete()
			if fails {
				return errors.New("spoiled")
			}
			return nil
		})
	}
	return actor
}

func TestDeletionResetsATestActorUnlessItsTurnFails(t *testing.T) {
	cart := NewTestActor("shop", closing(NewActor("cart", Own[[]string]).Template()))
	cart.State.Value = []string{"jam"}
	_, err := cart.Call(t.Context(), "close", true)
	expectEqual(t, true, err != nil)
	expectEqual(t, []string{"jam"}, cart.State.Value)
	turn, err := cart.Call(t.Context(), "close", false)
	expectEqual(t, nil, err)
	expectEqual(t, true, turn.IsDeleted)
	expectEqual(t, 0, len(cart.State.Value))
}

func TestDeletionNamesWhyAnActorCannotDeleteItself(t *testing.T) {
	expectCause := func(cause string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("expected an error with %q, got %v", cause, err)
		}
	}
	_, err := NewTestActor("shop", closing(NewActor("cart", Own[int]))).Call(t.Context(), "close", false)
	expectCause("not an instance", err)
	_, err = NewTestActor("shop", closing(NewActor("cart", Stateless).Template())).Call(t.Context(), "close", false)
	expectCause("no single-writer state", err)
	_, err = NewTestActor("shop", closing(NewActor("cart", Own[int]).Template())).Call(t.Context(), "init", false)
	expectCause("init action", err)
}

func TestTurnAfterADeletionIsGivenBackUntilTheNodeSendsAState(t *testing.T) {
	runs := 0
	voucher := NewActor("voucher", Own[int]).Template()
	voucher.Handle("redeem", func(ctx context.Context, _ *Opaque[int], _ any) (int, error) {
		TurnOf(ctx).Delete()
		runs++
		return runs, nil
	})
	defined, err := voucher.definition("shop")
	expectEqual(t, nil, err)
	host := &Host{mesh: &Mesh{}, actors: map[string]*definition{"voucher": defined}, leaving: newLatch()}
	sent := make(replies, 1)
	turns := newTurns(t.Context(), host, sent)
	go turns.write()

	for i, step := range []struct {
		hasState bool
		expected string
	}{{true, "1"}, {false, ""}, {false, ""}, {true, "2"}} {
		batch := &wire.TurnBatch{Turn: []uint64{uint64(i + 1)}, Actor: []uint32{1}, Action: []uint32{1}}
		batch.Bindings = []*wire.Binding{
			{Handle: 1, Target: &wire.Binding_Actor{Actor: &wire.ActorId{System: "shop", Name: "v1", Parent: "voucher"}}},
			{Handle: 1, Target: &wire.Binding_Action{Action: "redeem"}},
		}
		if step.hasState {
			batch.States = []*wire.StateUpdate{{Actor: 1, Update: &wire.StateUpdate_Opaque{Opaque: &wire.ActorState{}}}}
		}
		expectEqual(t, nil, turns.take(batch))
		expectEqual(t, step.expected, <-sent)
	}
}
