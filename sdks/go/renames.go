package crdtmesh

import (
	"encoding/json"

	"example.com/crdtmesh/internal/wire"
)

const wasTag = "crdtmesh.was"

// earlierNames is the value of wasTag.
type earlierNames struct {
	Actor   []string            `json:"actor,omitempty"`
	Actions map[string][]string `json:"actions,omitempty"`
}

// Was declares earlier names of the actor. It keeps its state, instances, timers and queued work, and callers may use
// any of its names, even after a rollback.
func (a *ActorType[S]) Was(names ...string) *ActorType[S] {
	a.was.Actor = append(a.was.Actor, names...)
	return a
}

// ActionWas declares earlier names of an action, which keep working for callers and for queued work.
func (a *ActorType[S]) ActionWas(action string, names ...string) *ActorType[S] {
	if a.was.Actions == nil {
		a.was.Actions = map[string][]string{}
	}
	a.was.Actions[action] = append(a.was.Actions[action], names...)
	return a
}

// declare adds the earlier names, if there are any, to an actor's declaration.
func (n earlierNames) declare(declared *wire.Actor) error {
	if len(n.Actor) == 0 && len(n.Actions) == 0 {
		return nil
	}
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	setTag(declared, wasTag, string(text))
	return nil
}
