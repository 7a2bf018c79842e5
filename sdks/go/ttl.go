package crdtmesh

import (
	"fmt"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// TTL makes the node delete an instance of a [ActorType.Template] once its state has not changed for this long. It is
// not for [Stateless] actors and a [BoundedCounter].
func (a *ActorType[S]) TTL(ttl time.Duration) *ActorType[S] {
	if ttl < time.Millisecond {
		a.refuse("actor %s: expected a TTL of 1ms or more, got %v", a.name, ttl)
	}
	a.ttl = ttl
	return a
}

func (a *ActorType[S]) declareTTL(declared *wire.Actor) error {
	switch {
	case a.ttl == 0:
		return nil
	case !a.isTemplate:
		a.refuse("actor %s: a TTL needs a template, because only instances expire", a.name)
	case !declared.GetSettings().GetStateful():
		a.refuse("actor %s: a TTL counts from the last change of the state, and this actor has no state", a.name)
	case declared.GetSettings().GetStateType() == "crdtmesh.v1.BoundedCounter":
		a.refuse("actor %s: a BoundedCounter can't be removed, so it cannot have a TTL", a.name)
	default:
		setTag(declared, "crdtmesh.ttl", fmt.Sprintf("%.3fs", a.ttl.Seconds()))
	}
	return a.err
}
