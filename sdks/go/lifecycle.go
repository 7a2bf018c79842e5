package crdtmesh

import (
	"context"

	"example.com/crdtmesh/internal/wire"
)

// Spawn creates an instance of a template: mesh.Actor("shop", "ann").Of("cart").Spawn(ctx). Later calls may leave out
// the template. It is idempotent.
func (a Actor) Spawn(ctx context.Context) error {
	if a.name.parent == "" {
		return notApplied("invalid_request", "%s: only an instance can be spawned; name its template with Of", a)
	}
	request := &wire.SpawnRequest{Actors: []*wire.ActorId{a.name.id()}}
	_, err := ask[wire.SpawnRequest, wire.SpawnResponse](ctx, a.mesh, "crdtmesh.v1.Actors/Spawn", request)
	return err
}

// Stop passivates the actor after its queued calls have run, and reports whether it was active on some node. Its state
// stays, and its timers pause until its next call. It is idempotent. For operators.
func (a Actor) Stop(ctx context.Context) (bool, error) {
	request := &wire.StopActorsRequest{Actors: []*wire.ActorId{a.name.id()}}
	response, err := ask[wire.StopActorsRequest, wire.StopActorsResponse](ctx, a.mesh, "crdtmesh.v1.Actors/Stop", request)
	return at(response.GetStopped(), 0), err
}

// Delete deletes the actor's state and the record that it was spawned, and reports whether there was either. Concurrent
// changes may survive, and delayed calls remain. It is idempotent. For operators.
func (a Actor) Delete(ctx context.Context) (bool, error) {
	request := &wire.DeleteActorsRequest{Actors: []*wire.ActorId{a.name.id()}}
	response, err := ask[wire.DeleteActorsRequest, wire.DeleteActorsResponse](ctx, a.mesh, "crdtmesh.v1.Actors/Delete", request)
	return at(response.GetFound(), 0), err
}
