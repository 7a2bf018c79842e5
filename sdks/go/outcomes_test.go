package crdtmesh

import (
	"context"
	"errors"
	"strings"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestSubmitNamesTheReplyAction(t *testing.T) {
	batch := answerTo(t, func(turn *Turn, _ *Opaque[int]) {
		turn.Submit(turn.Actor("cashier"), "charge", 5, WithAnswers("charged"))
	})
	if got := batch.Effects[0].Workflow.Effects[0].Request.Metadata["crdtmesh.job-answers"]; got != "charged" {
		t.Errorf("expected the reply action, got %q", got)
	}
}

func TestReplyActionGetsTheJobsIDAndRefusal(t *testing.T) {
	turn := Turn{metadata: map[string]string{"crdtmesh.job-ended": "j1"}}
	if turn.JobID() != "j1" || turn.JobError() != nil {
		t.Errorf("expected a success of j1, got %q and %v", turn.JobID(), turn.JobError())
	}
	turn.metadata["crdtmesh.job-error"] = `{"code": 4, "outcome": 1, "message": "no", "refusal": "{\"reason\": \"declined\", \"values\": {}}"}`
	var failure *Error
	if !errors.As(turn.JobError(), &failure) || failure.Reason != "declined" || failure.Outcome != NotApplied {
		t.Errorf("expected a refusal, got %#v", failure)
	}
}

func TestOptionsThatAnOlderNodeWouldIgnoreAreRefused(t *testing.T) {
	node := newFakeNodeOf(t, "0.2.0")
	order := node.mesh.Actor("shop", "42").Of("order")
	_, err := Call[int](t.Context(), order, "show", nil, Existing())
	_, stream := node.serve(t, NewActor("work", Own[int]).Handle("do", func(ctx context.Context, _ *Opaque[int]) error {
		TurnOf(ctx).Submit(order, "charge", nil, WithAnswers("do"))
		return nil
	}), &wire.TurnExtra{Turn: 1})
	_, _ = stream.Receive() // the registration
	batch, _ := stream.Receive()
	for i, err := range []error{err, Send(t.Context(), order, "show", nil, Existing()), errors.New(at(batch.GetFailures(), 0).GetMessage())} {
		if err == nil || !strings.Contains(err.Error(), "0.3.0") {
			t.Errorf("case %d: expected an error that names the version, got %v", i, err)
		}
	}
}
