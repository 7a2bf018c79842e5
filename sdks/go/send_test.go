package crdtmesh

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// storeWork sends, submits and publishes at a level, and returns the errors.
func storeWork(t *testing.T, level string) map[string]error {
	check := func(ctx context.Context, asked string, isDurable bool) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) <= defaultTimeout {
			t.Errorf("expected the caller's deadline, got %v", time.Until(deadline))
		}
		if asked != level || !isDurable {
			t.Errorf("expected durable work at %q, got level %q and durable %v", level, asked, isDurable)
		}
	}
	node := newFakeNode(t)
	const invoke, publish = "/crdtmesh.v1.Actors/Invoke", "/crdtmesh.v1.Actors/Publish"
	node.routes.Handle(invoke, connect.NewUnaryHandlerSimple(invoke, func(ctx context.Context, request *wire.InvocationRequest) (*wire.InvocationResponse, error) {
		check(ctx, request.GetMetadata()["crdtmesh.store"], request.GetScheduledTo() > 0)
		return &wire.InvocationResponse{Status: &wire.RequestStatus{Status: wire.Status_OK}}, nil
	}))
	node.routes.Handle(publish, connect.NewUnaryHandlerSimple(publish, func(ctx context.Context, request *wire.PublishRequest) (*wire.PublishResponse, error) {
		check(ctx, request.GetWrite(), request.GetKeep())
		return &wire.PublishResponse{}, nil
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	actor := node.mesh.Actor("home", "work")
	_, err := Submit(ctx, actor, "do", 1, StoredAt(level))
	return map[string]error{
		"Submit":          err,
		"Send":            Send(ctx, actor, "do", 1, StoredAt(level)),
		"PublishStoredAt": node.mesh.PublishStoredAt(ctx, "home", "news", 1, level),
	}
}

func TestWorkIsStoredAtTheRequestedLevel(t *testing.T) {
	for _, level := range []string{"majority", "local"} {
		for name, err := range storeWork(t, level) {
			if err != nil {
				t.Errorf("%s at %s: %v", name, level, err)
			}
		}
	}
}
