package crdtmesh

import (
	"context"
	"errors"
	"strings"
	"testing"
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
