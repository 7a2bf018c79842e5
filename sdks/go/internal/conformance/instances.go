package main

import (
	"context"
	"slices"

	"example.com/crdtmesh"
)

// instance runs a command on an instance of a template.
func (p *program) instance(ctx context.Context, asked command) (any, error) {
	actor := p.mesh.Actor(system, asked.Actor).Of(asked.Template)
	key := p.mesh.State(system, asked.Actor).Of(asked.Template)
	switch asked.Do {
	case "spawn":
		return nil, actor.Spawn(ctx)
	case "stop_actor":
		return actor.Stop(ctx)
	case "delete_actor":
		return actor.Delete(ctx)
	case "read":
		return crdtmesh.GetAs[lines](ctx, key, crdtmesh.AtMajority())
	}
	for state, err := range crdtmesh.WatchAs[lines](ctx, key) {
		if err != nil || state != nil && slices.Contains(state.Lines, asked.Line) {
			return state, err
		}
	}
	return nil, nil
}
