package crdtmesh

import (
	"errors"
	"testing"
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
