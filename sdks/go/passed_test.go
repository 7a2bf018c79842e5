package crdtmesh

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
)

// copyingJob returns the turn of a job, and options that copy all of its metadata.
func copyingJob() (turn *Turn, copied []CallOption) {
	turn = &Turn{turns: &turns{}, metadata: map[string]string{operationMetadata: "j", jobMetadata: "j", scopeMetadata: "s", "tenant": "north"}}
	for name, text := range turn.metadata {
		copied = append(copied, WithMetadata(name, text))
	}
	return turn, slices.Clip(copied)
}

func TestCopiedMetadataLosesItsIdentityExceptForAnExplicitID(t *testing.T) {
	turn, copied := copyingJob()
	ledger := turn.Actor("ledger")
	turn.Effect(ledger, "book", nil, copied...)
	turn.Effect(ledger, "book", nil, append(copied, WithOperationID("j"))...)
	turn.Effect(ledger, "book", nil, WithMetadata(operationMetadata, "j"))
	for i, expected := range []map[string]string{{"tenant": "north"}, {"tenant": "north", operationMetadata: "j"}, {operationMetadata: "j"}} {
		if got := turn.workflow.Effects[i].Request.Metadata; !maps.Equal(expected, got) {
			t.Errorf("effect %d: expected %v, got %v", i, expected, got)
		}
	}
	if turn.Submit(ledger, "book", nil, copied...) == "j" {
		t.Error("the new job has the ID of the running job")
	}
}

func TestClientCallsWithCopiedMetadataHaveTheSameIDsInEveryAttempt(t *testing.T) {
	attempt := func(outcomes ...error) (ids []string) {
		turn, copied := copyingJob()
		mesh := stubMesh(func(next call) answer {
			ids = append(ids, next.metadata[operationMetadata])
			return answer{err: outcomes[len(ids)-1]}
		})
		for range outcomes {
			_, _ = Call[any](context.WithValue(t.Context(), turnKey{}, turn), mesh.Actor("shop", "ledger"), "book", 1, copied...)
		}
		return ids
	}
	ids := attempt(nil, nil, nil)
	if ids[0] != "j" || ids[1] == "j" || ids[1] == ids[2] {
		t.Fatalf("expected the job's ID and two others, got %v", ids)
	}
	expected := []string{ids[0], ids[1], ids[1], ids[2]}
	if got := attempt(nil, errors.New("timeout"), nil, nil); !slices.Equal(expected, got) {
		t.Errorf("expected %v, got %v", expected, got)
	}
}
