package crdtmesh

import (
	"strings"
	"testing"
)

func TestIgnoredFieldIsDroppedAndKeepsTheIDsOfRequests(t *testing.T) {
	type line struct{ Cents int }
	type newLine struct{ Cents, Tip int }
	sent := []newLine{{5, 1}, {7, 0}}
	read := []line{{5}, {7}}
	_, payload, _ := encodePayload(sent)
	expectEqual(t, "Tip", unknownFieldOf(refuseUnknown(jsonType, payload, &read, "Cents")))

	requests := func(value any) (nested []string, job string) {
		metadata := map[string]string{operationMetadata: "job", scopeMetadata: "job"}
		turn := Turn{metadata: metadata, turns: &turns{}, jobSeed: "1-a", ignored: ignoredFields{names: []string{"Tip"}}}
		if err := turn.ignored.check(jsonType, payload, value); err != nil {
			t.Fatal(err)
		}
		next := call{metadata: map[string]string{}}
		next.typeURL, next.payload, _ = encodePayload(value)
		turn.identify(&next, value, true)
		return strings.Split(next.metadata[nestedMetadata], ","), turn.Submit(Actor{name: actorName{"shop", "till", ""}}, "pay", value)
	}
	newCall, newJob := requests(&sent)
	oldCall, oldJob := requests(&read)
	expectEqual(t, newJob, oldJob)
	expectEqual(t, newCall[0], oldCall[0])
	expectEqual(t, "0,1,1,0,0,", strings.Join(newCall[2:8], ","))
	expectEqual(t, "1,1,1,0,1,"+digest("[0].Tip", "[1].Tip")[:8]+",", strings.Join(oldCall[2:9], ","))
}

func TestCallsAreStrictAfterAnAttemptThatMayHaveLackedAField(t *testing.T) {
	turn := Turn{metadata: map[string]string{operationMetadata: "job", scopeMetadata: "job", strictMetadata: "1"}, turns: &turns{}}
	next := call{metadata: map[string]string{}}
	turn.identify(&next, nil, true)
	expectEqual(t, "1,1,1,0,1,", strings.Join(strings.Split(next.metadata[nestedMetadata], ",")[2:8], ","))
}
