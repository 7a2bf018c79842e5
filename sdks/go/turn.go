package crdtmesh

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

// effectsMax bounds the effects of one turn: each becomes a call of its own in a mailbox, which holds as many.
const effectsMax = 1024

// Turn is one run of a handler: who called, and what is to be done behind it. What a handler asks for here begins when its turn is
// on disk, and not at all when the handler fails. A method panics, which ends the turn, when the mesh can't carry what it is given.
type Turn struct {
	self     Actor
	caller   Actor
	metadata map[string]string
	workflow *wire.Workflow
	// Of the broadcast: whether it is kept, and the action that is told of answers.
	keeps              bool
	answers, messageID string
	tell               func(float64, string) // of a job; nil for other calls
	shutdown           <-chan struct{}
}

type turnKey struct{}

// TurnOf is the turn of a handler, by the context that the handler got; nil for any other context.
func TurnOf(ctx context.Context) *Turn {
	found, _ := ctx.Value(turnKey{}).(*Turn)
	return found
}

// Self is the actor that runs.
func (t *Turn) Self() Actor { return t.self }

// Caller is the actor that called, and whether one did.
func (t *Turn) Caller() (Actor, bool) { return t.caller, t.caller.name.name != "" }

// Metadata are the texts that the caller sent along.
func (t *Turn) Metadata() map[string]string { return t.metadata }

// OperationID names what this call is to do, also when it is made again; "" for a call that is not repeated. Pass it on to whoever
// does a thing once under a name, such as a bank.
func (t *Turn) OperationID() string { return t.metadata["crdtmesh.operation"] }

// MessageID says which message was answered, in an action that is told of answers: what [WithMessageID] has called it.
func (t *Turn) MessageID() string { return t.metadata["crdtmesh.message"] }

// Actor names another actor of the same system: for the methods here, or to wait for its answer by [Call].
func (t *Turn) Actor(name string) Actor { return t.self.mesh.Actor(t.self.name.system, name) }

// Effect calls an actor when this turn has had its effect. Nobody waits for the answer. With [After] or [AtTime] the call is made
// later, and outlives nodes and restarts.
func (t *Turn) Effect(actor Actor, action string, argument any, options ...CallOption) {
	request, err := actor.invocation(action, argument, options)
	if err != nil {
		panic(err.Error())
	}
	asked := t.asked()
	if len(asked.Effects) == effectsMax {
		panic(fmt.Sprintf("at most %d effects a turn; use a broadcast, or fan out in several steps", effectsMax))
	}
	asked.Effects = append(asked.Effects, &wire.SideEffect{Request: request})
}

// CancelCall cancels the waiting call of this system that was made [WithCallID], if this turn is committed. Nothing happens if there is
// no such call, or if it has started.
func (t *Turn) CancelCall(id string) { t.Effect(t.self, "crdtmesh.cancel-call", nil, WithCallID(id)) }

// BroadcastOption is an option of [Turn.Broadcast].
type BroadcastOption func(*Turn)

// Keep has a message wait for actors and named subscriptions that are away, and come again to each until that one has taken it.
func Keep() BroadcastOption { return func(t *Turn) { t.keeps = true } }

// KeepForAnswers is [Keep], and an action of this actor is called with what each listener answers: [Turn.Caller] is the listener, and
// the metadata crdtmesh.failure says why it was given up.
func KeepForAnswers(action string) BroadcastOption {
	return func(t *Turn) { t.keeps, t.answers = true, action }
}

// WithMessageID names a message for the action of [KeepForAnswers], such as by the number of an order.
func WithMessageID(id string) BroadcastOption { return func(t *Turn) { t.messageID = id } }

// Broadcast sends a message to all that listen to a topic of this system, when this turn has had its effect; one for each turn.
func (t *Turn) Broadcast(topic string, message any, options ...BroadcastOption) {
	if topic == "" || t.asked().Broadcast != nil {
		panic(fmt.Sprintf("expected one broadcast a turn, with a topic, got %.64q; use effects for more", topic))
	}
	value, err := anyOf(message)
	if err != nil {
		panic(fmt.Sprintf("the message for %s: %v", topic, err))
	}
	for _, option := range options {
		option(t)
	}
	if t.messageID != "" {
		if t.answers == "" {
			panic(fmt.Sprintf("the message ID %.64q needs a reply action; use KeepForAnswers", t.messageID))
		}
		t.answers += "\x1f" + t.messageID
	}
	t.workflow.Broadcast = &wire.Broadcast{ChannelGroup: topic}
	if value != nil {
		t.workflow.Broadcast.Payload = &wire.Broadcast_Value{Value: value}
	}
}

// Pipe hands what this handler returns to another actor of the system, whose answer the caller gets.
func (t *Turn) Pipe(to Actor, action string) {
	t.checkTarget(to, action)
	t.workflow.Routing = &wire.Workflow_Pipe{Pipe: &wire.Pipe{Actor: to.name.name, ActionName: action, RegisterRef: to.name.parent}}
}

// Forward hands this call, with its argument as it came, to another actor of the system, whose answer the caller gets.
func (t *Turn) Forward(to Actor, action string) {
	t.checkTarget(to, action)
	t.workflow.Routing = &wire.Workflow_Forward{Forward: &wire.Forward{Actor: to.name.name, ActionName: action, RegisterRef: to.name.parent}}
}

func (t *Turn) checkTarget(to Actor, action string) {
	if to.name.system != t.self.name.system || to.name.name == "" || action == "" {
		panic(fmt.Sprintf("expected an actor of %s and an action, got %q and %q", t.self.name.system, to, action))
	}
	t.asked()
}

func (t *Turn) asked() *wire.Workflow {
	if t.workflow == nil {
		t.workflow = &wire.Workflow{}
	}
	return t.workflow
}

// anyOf is the message of an argument; nil for none.
func anyOf(value any) (*anypb.Any, error) {
	typeURL, payload, err := encodePayload(value)
	if typeURL == "" || err != nil {
		return nil, err
	}
	return &anypb.Any{TypeUrl: typeURL, Value: payload}, nil
}
