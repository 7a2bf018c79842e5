package crdtmesh

import (
	"encoding/json"
	"os"
	"testing"
)

func TestJobIDsMatchTheVectors(t *testing.T) {
	text, err := os.ReadFile("../conformance/jobs.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors []struct {
		Seed    string
		Aliases aliases
		Jobs    []struct {
			Actor, Template, Action, ID string
			Argument                    any
		}
	}
	if err := json.Unmarshal(text, &vectors); err != nil {
		t.Fatal(err)
	}
	for _, vector := range vectors {
		turn := Turn{self: Actor{name: actorName{"shop", "till", ""}}, turns: &turns{aliases: vector.Aliases}, jobSeed: vector.Seed}
		for position, job := range vector.Jobs {
			expectEqual(t, job.ID, turn.Submit(Actor{name: actorName{"shop", job.Actor, job.Template}}, job.Action, job.Argument))
			expectEqual(t, job.ID, turn.workflow.GetEffects()[position].GetRequest().GetMetadata()[jobMetadata])
		}
		expectEqual(t, "chosen", turn.Submit(turn.self, "send", nil, WithJobID("chosen")))
	}
}
