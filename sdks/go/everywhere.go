package crdtmesh

import (
	"context"
	"slices"
	"sync"

	"example.com/crdtmesh/internal/wire"
)

// Answer is one node's result or error in [Everywhere].
type Answer[T any] struct {
	Value T
	Err   error
}

// OnNode runs a call on the host of the named node. It selects the instance of a [ActorType.PerNode] actor, also for
// [Send] and [Turn.Effect]. It is not allowed for other actors with opaque state, which run on only one node.
func OnNode(name string) CallOption { return WithMetadata("crdtmesh.node", name) }

// Everywhere calls an action on every node that has a host of the actor, and returns the results by node name. The
// calls are independent and share the context's deadline.
func Everywhere[T any](ctx context.Context, actor Actor, action string, argument any, options ...CallOption) (map[string]Answer[T], error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	system, name := actor.name.system, actor.name.name
	if actor.name.parent != "" {
		name = actor.name.parent
	}
	offered, err := ask[wire.ListActorsRequest, wire.ListActorsResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/List", &wire.ListActorsRequest{System: system})
	if err != nil {
		return nil, err
	}
	var nodes []string
	for _, each := range offered.GetActors() {
		if each.GetId().GetName() == name || slices.Contains(each.GetOtherNames(), name) {
			nodes = slices.Concat(each.GetNodes(), each.GetLost())
		}
	}
	if len(nodes) == 0 {
		return nil, notApplied("unknown_actor", "no node has a host of actor %s/%s", system, name)
	}
	answers := make([]Answer[T], len(nodes))
	var calls sync.WaitGroup
	for at, node := range nodes {
		calls.Go(func() {
			answers[at].Value, answers[at].Err = Call[T](ctx, actor, action, argument, append(slices.Clip(options), OnNode(node))...)
		})
	}
	calls.Wait()
	found := make(map[string]Answer[T], len(nodes))
	for at, node := range nodes {
		found[node] = answers[at]
	}
	return found, nil
}
