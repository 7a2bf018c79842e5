package crdtmesh

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// ActorType is what a program hosts: the state of an actor, and a handler for each of its actions. See [Mesh.Serve].
type ActorType[S State] struct {
	name       string
	newState   func() S
	isTemplate bool
	handlers   map[string]*handler
	timers     []*wire.FixedTimerAction
	crons      [][3]string // action, times, zone
	channels   []*wire.Channel
	inOrder    []string
	retries    map[string]Retry
	err        error
}

// Hosted is an [ActorType] of whatever state.
type Hosted interface {
	definition(system string) (*definition, error)
}

type definition struct {
	declared *wire.Actor
	newState func() State
	handlers map[string]*handler
}

type handler struct {
	// run runs the action on a state with an encoded argument.
	run func(ctx context.Context, state State, typeURL string, payload []byte) (any, error)
	// What it takes and gives; nil for nothing.
	argument, answer reflect.Type
	// retriesOn is [Retry.On] of the action's policy; nil if there is none.
	retriesOn func(error) bool
}

// NewActor defines an actor. The state is [PNCounter], [GCounter], [ORSet], [LWWRegister], [LWWMap], [EWFlag], [Own] or [Stateless],
// with the type of what it holds: NewActor("shopping", crdtmesh.ORSet[string]).
func NewActor[S State](name string, state func() S) *ActorType[S] {
	return &ActorType[S]{name: name, newState: state, handlers: map[string]*handler{}}
}

// Template makes this a template, whose instances have names and states of their own: call them by [Actor.Of].
func (a *ActorType[S]) Template() *ActorType[S] {
	a.isTemplate = true
	return a
}

// Handle says what an action does. The handler is a
//
//	func(ctx context.Context, state S, argument A) (R, error)
//
// of which the argument and R may be left out. Turns of one actor run one after another on each node. The context ends when the
// caller stops waiting; [TurnOf] it tells who that is, and calls other actors. An error or a panic ends the turn, which leaves
// nothing then; the caller gets its words.
func (a *ActorType[S]) Handle(action string, function any) *ActorType[S] {
	made, err := makeHandler[S](function)
	if err != nil {
		a.refuse("actor %s, action %s: %w", a.name, action, err)
	}
	a.handlers[action] = made
	return a
}

// timerPeriodMax is what the wire has room for: 31 bits of milliseconds.
const timerPeriodMax = math.MaxInt32 * time.Millisecond

// Every has the node call an action again and again, without argument, once the actor is active; on another node when its own has
// died. A call is left out while the one before it is under way.
func (a *ActorType[S]) Every(period time.Duration, action string) *ActorType[S] {
	if period < time.Millisecond || period > timerPeriodMax {
		a.refuse("actor %s, action %s: expected a period of 1ms to %v, got %v", a.name, action, timerPeriodMax, period)
	}
	a.timers = append(a.timers, &wire.FixedTimerAction{Seconds: int32(period.Milliseconds()), Action: &wire.Action{Name: action}})
	return a
}

// Cron has an action called at the times of a cron expression, once in the mesh, without argument: a.Cron("0 6 * * *",
// "Europe/Berlin", "report"). Without a zone it speaks of UTC.
func (a *ActorType[S]) Cron(times, zone, action string) *ActorType[S] {
	a.crons = append(a.crons, [3]string{action, times, zone})
	return a
}

// Listen has the messages of a topic run an action; see [Turn.Broadcast].
func (a *ActorType[S]) Listen(topic, action string) *ActorType[S] {
	if topic == "" {
		a.refuse("actor %s, action %s: expected a topic, got none", a.name, action)
	}
	a.channels = append(a.channels, &wire.Channel{Topic: topic, Action: action})
	return a
}

// ListenInOrder is Listen, and kept messages come one after the other, those of one node as they were published.
func (a *ActorType[S]) ListenInOrder(topic, action string) *ActorType[S] {
	a.inOrder = append(a.inOrder, action)
	return a.Listen(topic, action)
}

func (a *ActorType[S]) refuse(format string, arguments ...any) {
	if a.err == nil {
		a.err = fmt.Errorf(format, arguments...)
	}
}

var (
	contextType = reflect.TypeFor[context.Context]()
	errorType   = reflect.TypeFor[error]()
)

func makeHandler[S State](function any) (*handler, error) {
	value, state := reflect.ValueOf(function), reflect.TypeFor[S]()
	var kind reflect.Type
	if value.Kind() == reflect.Func {
		kind = value.Type()
	}
	isFit := kind != nil && !kind.IsVariadic() &&
		(kind.NumIn() == 2 || kind.NumIn() == 3) && kind.In(0) == contextType && kind.In(1) == state &&
		(kind.NumOut() == 1 || kind.NumOut() == 2) && kind.Out(kind.NumOut()-1) == errorType
	if !isFit {
		return nil, fmt.Errorf("expected func(context.Context, %s, argument) (result, error), got %T", state, function)
	}
	made := &handler{}
	if kind.NumIn() == 3 {
		made.argument = kind.In(2)
	}
	if kind.NumOut() == 2 {
		made.answer = kind.Out(0)
	}
	made.run = func(ctx context.Context, state State, typeURL string, payload []byte) (any, error) {
		arguments := [3]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(state)}
		if kind.NumIn() == 3 {
			argument := reflect.New(kind.In(2))
			if err := decodePayload(typeURL, payload, argument.Interface()); err != nil {
				return nil, fmt.Errorf("expected a %s as the argument: %w", kind.In(2), err)
			}
			arguments[2] = argument.Elem()
		}
		results := value.Call(arguments[:kind.NumIn()])
		if err, _ := results[len(results)-1].Interface().(error); err != nil {
			return nil, err
		}
		if len(results) == 1 {
			return nil, nil
		}
		return results[0].Interface(), nil
	}
	return made, nil
}

func (a *ActorType[S]) definition(system string) (*definition, error) {
	if a.err != nil {
		return nil, a.err
	}
	state := State(a.newState())
	settings := &wire.ActorSettings{Kind: wire.Kind_NAMED, Stateful: state.typeName() != ""}
	if a.isTemplate {
		settings.Kind = wire.Kind_UNNAMED
	}
	if settings.Stateful {
		settings.StateType = "crdtmesh.v1." + state.typeName()
	} else if _, isOpaque := state.(opaqueState); isOpaque {
		settings.Stateful, settings.StateType = true, "JSON"
	}
	declared := &wire.Actor{Id: &wire.ActorId{System: system, Name: a.name}, Settings: settings}
	for _, action := range slices.Sorted(maps.Keys(a.handlers)) {
		declared.Actions = append(declared.Actions, &wire.Action{Name: action})
	}
	if err := a.declareCalls(declared); err != nil {
		return nil, err
	}
	return &definition{declared, func() State { return a.newState() }, a.handlers}, nil
}

// declareCalls declares what the node itself calls: timers, and actions that listen.
func (a *ActorType[S]) declareCalls(declared *wire.Actor) error {
	called := []string{}
	for _, timer := range a.timers {
		called = append(called, timer.Action.Name)
	}
	for _, cron := range a.crons {
		called = append(called, cron[0])
	}
	for _, channel := range a.channels {
		called = append(called, channel.Action)
	}
	called = append(called, slices.Sorted(maps.Keys(a.retries))...)
	for _, action := range called {
		if a.handlers[action] == nil {
			return fmt.Errorf("actor %s has no action %q for its timer, topic or retry policy", a.name, action)
		}
	}
	if len(called) == 0 {
		return nil
	}
	declared.TimerActions = a.timers
	// With metadata an actor is active from its registration on, so that its timers run.
	declared.Metadata = &wire.Metadata{Tags: map[string]string{}}
	if len(a.inOrder) > 0 {
		names, err := json.Marshal(a.inOrder)
		if err != nil {
			return err
		}
		declared.Metadata.Tags["crdtmesh.in-order"] = string(names)
	}
	if len(a.retries) > 0 {
		policies := map[string][3]int64{}
		for action, policy := range a.retries {
			policies[action], a.handlers[action].retriesOn = policy.declared(), policy.On
		}
		text, err := json.Marshal(policies)
		if err != nil {
			return err
		}
		declared.Metadata.Tags["crdtmesh.retry"] = string(text)
	}
	if len(a.crons) > 0 {
		crons, err := json.Marshal(a.crons)
		if err != nil {
			return err
		}
		declared.Metadata.Tags["crdtmesh.cron"] = string(crons)
	}
	for _, channel := range a.channels {
		data, err := proto.Marshal(channel)
		if err != nil {
			return err
		}
		declared.Metadata.ChannelGroup = append(declared.Metadata.ChannelGroup, data)
	}
	return nil
}
