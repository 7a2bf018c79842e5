package crdtmesh

import (
	"time"

	"google.golang.org/protobuf/types/known/anypb"
)

// TestTurn is what a successful turn of a [TestActor] has returned and requested.
type TestTurn struct {
	// Result is the value that the handler returned.
	Result any
	// Effects are the one-way calls and jobs, in the order of their requests.
	Effects []TestCall
	// Cancelled has the IDs that were passed to [Turn.CancelCall].
	Cancelled []string
	// Messages has the message of [Turn.Broadcast], if there is one.
	Messages []TestMessage
	// Pipe and Forward have the target of [Turn.Pipe] or [Turn.Forward]; otherwise they are nil.
	Pipe, Forward *TestCall
	// IsDeleted reports whether the handler called [Turn.Delete]. The actor then has its initial state again.
	IsDeleted bool
	// AddsRow reports whether the handler called [Turn.AddRow].
	AddsRow bool
}

// TestCall is a call that the handler of a [TestActor] has made or requested.
type TestCall struct {
	System, Actor, Template, Action string
	// Argument is nil, []byte, a protobuf message, or decoded JSON whose numbers are of the type json.Number. [As]
	// converts it to your own type.
	Argument any
	// Delay and At are set by [After] and [AtTime]. Any other durable call has a Delay of one millisecond.
	Delay time.Duration
	At    time.Time
	// CallID is set by [WithCallID], and JobID by [Turn.Submit].
	CallID, JobID string
	Metadata      map[string]string
}

// TestMessage is a message that the handler of a [TestActor] has published.
type TestMessage struct {
	Topic string
	// Value is decoded like the Argument of a [TestCall].
	Value     any
	IsDurable bool
}

func testTurnOf(turn *Turn, result any) TestTurn {
	made := TestTurn{Result: result, IsDeleted: turn.deletes, AddsRow: turn.addsRow}
	for _, effect := range turn.workflow.GetEffects() {
		request := effect.GetRequest()
		next := testCallOf(nameOf(request.GetActor().GetId()), request.GetActionName(), request.GetValue(), request.GetMetadata())
		if due := request.GetScheduledTo(); due > delayMax.Milliseconds() {
			next.At = time.UnixMilli(due)
		} else {
			next.Delay = time.Duration(due) * time.Millisecond
		}
		if next.Action == "crdtmesh.cancel-call" {
			made.Cancelled = append(made.Cancelled, next.CallID)
		} else {
			made.Effects = append(made.Effects, next)
		}
	}
	if message := turn.workflow.GetBroadcast(); message != nil {
		made.Messages = []TestMessage{{message.GetChannelGroup(), untyped(message.GetValue()), turn.keeps}}
	}
	system := turn.self.name.system
	if to := turn.workflow.GetPipe(); to != nil {
		made.Pipe = &TestCall{System: system, Actor: to.GetActor(), Template: to.GetRegisterRef(), Action: to.GetActionName()}
	}
	if to := turn.workflow.GetForward(); to != nil {
		made.Forward = &TestCall{System: system, Actor: to.GetActor(), Template: to.GetRegisterRef(), Action: to.GetActionName()}
	}
	return made
}

func testCallOf(actor actorName, action string, argument *anypb.Any, metadata map[string]string) TestCall {
	return TestCall{
		System: actor.system, Actor: actor.name, Template: actor.parent, Action: action, Argument: untyped(argument),
		CallID: metadata["crdtmesh.call-id"], JobID: metadata[jobMetadata], Metadata: metadata,
	}
}

// untyped decodes a payload that this SDK has encoded.
func untyped(payload *anypb.Any) any {
	switch payload.GetTypeUrl() {
	case "":
		return nil
	case jsonType:
		return untypedJSON(payload.GetValue())
	case bytesType:
		content, _ := unwrap(payload.GetValue())
		return content
	}
	if message, err := payload.UnmarshalNew(); err == nil {
		return message
	}
	return payload // a dynamic message, whose type is not registered
}
