package crdtmesh

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// storeWork sends, submits and publishes at a level, and returns the errors. An old node confirms no level.
func storeWork(t *testing.T, level string, isOld bool) map[string]error {
	confirm := func(ctx context.Context, asked string, isDurable bool) string {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) <= defaultTimeout {
			t.Errorf("expected the caller's deadline, got %v", time.Until(deadline))
		}
		if asked != level || !isDurable {
			t.Errorf("expected durable work at %q, got level %q and durable %v", level, asked, isDurable)
		}
		if isOld {
			return ""
		}
		return asked
	}
	node := newFakeNode(t)
	const invoke, publish = "/crdtmesh.v1.Actors/Invoke", "/crdtmesh.v1.Actors/Publish"
	node.routes.Handle(invoke, connect.NewUnaryHandlerSimple(invoke, func(ctx context.Context, request *wire.InvocationRequest) (*wire.InvocationResponse, error) {
		confirmed := confirm(ctx, request.GetMetadata()["crdtmesh.store"], request.GetScheduledTo() > 0)
		return &wire.InvocationResponse{Status: &wire.RequestStatus{Status: wire.Status_OK, Message: confirmed}}, nil
	}))
	node.routes.Handle(publish, connect.NewUnaryHandlerSimple(publish, func(ctx context.Context, request *wire.PublishRequest) (*wire.PublishResponse, error) {
		return &wire.PublishResponse{Write: confirm(ctx, request.GetWrite(), request.GetKeep())}, nil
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

func TestWorkIsStoredAtALevelThatTheNodeSupports(t *testing.T) {
	for level, isOld := range map[string]bool{"majority": false, "local": true} {
		for name, err := range storeWork(t, level, isOld) {
			if err != nil {
				t.Errorf("%s at %s: %v", name, level, err)
			}
		}
	}
}

func TestIgnoredLevelIsAnErrorThatNamesTheVersion(t *testing.T) {
	for name, err := range storeWork(t, "majority", true) {
		var failure *Error
		if !errors.As(err, &failure) || failure.Outcome != Unknown || !strings.Contains(failure.Message, "0.3.0") {
			t.Errorf("%s: expected an unknown outcome that names the version, got %v", name, err)
		}
	}
}
