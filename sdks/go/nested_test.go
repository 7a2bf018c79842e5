package crdtmesh

import (
	"context"
	"encoding/json"
	"os"
	"testing"
)

func TestNestedCallsGetTheIDsOfThePythonSDK(t *testing.T) {
	var vectors []struct {
		Metadata    map[string]string
		RepeatCalls bool `json:"repeat_calls"`
		Calls       []struct {
			Argument     any
			Name, Nested string
			Fails        Outcome
		}
	}
	text, _ := os.ReadFile("../conformance/nested.json")
	expectEqual(t, nil, json.Unmarshal(text, &vectors))
	for _, vector := range vectors {
		var sent string
		var failure error
		till := NewActor("till", Stateless).Handle("do", func(ctx context.Context, _ *None) error {
			for _, call := range vector.Calls {
				failure = nil
				if call.Fails != "" {
					failure = &Error{Outcome: call.Fails}
				}
				turn := TurnOf(ctx)
				expectEqual(t, failure, turn.Call(ctx, turn.Actor("tea").Of("stock"), "take", call.Argument, new(any), WithOperationID(call.Name)))
				expectEqual(t, call.Nested, sent)
			}
			return nil
		})
		if vector.RepeatCalls {
			till.RepeatCalls("do")
		}
		actor := NewTestActor("shop", till)
		actor.OnCall = func(call TestCall) (any, error) {
			sent = call.Metadata[nestedMetadata]
			return 1, failure
		}
		_, err := actor.Call(t.Context(), "do", nil, func(chosen *terms) { chosen.metadata = vector.Metadata })
		expectEqual(t, nil, err)
	}
}

func TestRenamesDoNotChangeTheIDsOfNestedCalls(t *testing.T) {
	before := Turn{self: Actor{name: actorName{"shop", "till", ""}}, turns: &turns{}}
	renames := aliases{"shop\x1f\x1fdesk": "till", "shop\x1f\x1fshelf": "stock", "shop\x1fstock\x1fsell": "take"}
	after := Turn{self: Actor{name: actorName{"shop", "desk", ""}}, turns: &turns{aliases: renames}}
	expectEqual(t, before.idPrefix(actorName{"shop", "tea", "stock"}, "take"), after.idPrefix(actorName{"shop", "tea", "shelf"}, "sell"))
}
