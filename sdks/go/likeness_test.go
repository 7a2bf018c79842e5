package crdtmesh

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	_ "google.golang.org/protobuf/types/descriptorpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
)

func TestArgumentsAreReducedAsInThePythonSDK(t *testing.T) {
	type Bill struct {
		Cents float64 `json:"cents"`
		Tip   int     `json:"tip"`
	}
	var vectors []struct {
		Argument        json.RawMessage
		Class, Message  string
		Reduced, Masked string
		Untimed         string
		Outline         []string
	}
	text, _ := os.ReadFile("../conformance/likeness.json")
	expectEqual(t, nil, json.Unmarshal(text, &vectors))
	for _, vector := range vectors {
		var argument any = vector.Argument
		if vector.Class != "" {
			var bills []Bill
			expectEqual(t, nil, json.Unmarshal(vector.Argument, &bills))
			argument = bills
		} else if vector.Message != "" {
			kind, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(vector.Message))
			expectEqual(t, nil, err)
			message := kind.New().Interface()
			expectEqual(t, nil, protojson.Unmarshal(vector.Argument, message))
			argument = message
		}
		var next call
		next.typeURL, next.payload, _ = encodePayload(argument)
		expectEqual(t, vector.Reduced, reducedArgument(argument, &next))
		expectEqual(t, vector.Masked, maskedArgument(argument, &next))
		began := time.Unix(1_800_000_000, 0)
		expectEqual(t, vector.Untimed, untimedArgument(vector.Reduced, began, began.Add(5*time.Second)))
		text, zeros := outlinedArgument(argument, &next, vector.Reduced)
		expectEqual(t, vector.Outline, []string{text, zeros})
	}
}

// sentHashes returns the likeness and the basis of the call that a turn makes with an argument.
func sentHashes[S State](t *testing.T, actor *TestActor[S], metadata map[string]string) (likeness, basis string) {
	actor.OnCall = func(call TestCall) (any, error) {
		fields := strings.Split(call.Metadata[nestedMetadata], ",")
		likeness, basis = at(fields, 8), at(fields, 10)
		return nil, nil
	}
	_, err := actor.Call(t.Context(), "do", nil, func(chosen *terms) { chosen.metadata = metadata })
	expectEqual(t, nil, err)
	return likeness, basis
}

func TestAttemptsOfAJobShareTheLikenessOfACallOnlyInAnotherForm(t *testing.T) {
	var argument any
	till := NewTestActor("shop", NewActor("till", Stateless).Handle("do", func(ctx context.Context, _ *None) error {
		return TurnOf(ctx).Call(ctx, TurnOf(ctx).Actor("stock"), "take", argument, nil)
	}))
	likenessOf := func(sent any) string {
		argument = sent
		likeness, _ := sentHashes(t, till, map[string]string{operationMetadata: "job", scopeMetadata: "job"})
		return likeness
	}
	now := time.Now()
	expectEqual(t, likenessOf(3), likenessOf(json.RawMessage("3.0")))
	expectEqual(t, false, likenessOf(now) == likenessOf(now.Add(time.Millisecond)))
}

func TestBasisOfAStatefulCallHasTheStateAtTheStartOfItsTurn(t *testing.T) {
	till := NewTestActor("shop", NewActor("till", Own[int]).Handle("do", func(ctx context.Context, state *Opaque[int]) error {
		state.Value++
		return TurnOf(ctx).Call(ctx, TurnOf(ctx).Actor("stock"), "take", "tea", nil)
	}))
	till.State.Value = 7
	_, basis := sentHashes(t, till, map[string]string{operationMetadata: "order"})
	expectEqual(t, digest("7")[:slotChars]+digest(`"tea"`)[:slotChars], basis)
	_, basis = sentHashes(t, till, map[string]string{operationMetadata: eventIDPrefix + ":1"})
	expectEqual(t, "", basis)
}

func TestAttemptsOfAJobShareAHashOfACallWithAClockReading(t *testing.T) {
	var sent []string
	till := NewTestActor("shop", NewActor("till", Stateless).Handle("do", func(ctx context.Context, _ *None) error {
		return TurnOf(ctx).Call(ctx, TurnOf(ctx).Actor("stock"), "take", time.Now(), nil)
	}))
	till.OnCall = func(call TestCall) (any, error) {
		sent = append(sent, at(strings.Split(call.Metadata[nestedMetadata], ","), 11))
		return nil, nil
	}
	for range 2 {
		_, err := till.Call(t.Context(), "do", nil, func(chosen *terms) {
			chosen.metadata = map[string]string{operationMetadata: "job", scopeMetadata: "job"}
		})
		expectEqual(t, nil, err)
	}
	expectEqual(t, likenessChars, len(sent[0]))
	expectEqual(t, sent[0], sent[1])
}
