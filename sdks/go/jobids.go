package crdtmesh

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
)

// nameJob gives the job of the last effect an ID that is the same in each run of the turn, and returns it. "Ids of
// jobs" in sdks/wire.md specifies the derivation, which must never change.
func (t *Turn) nameJob(target actorName, action string) string {
	position := len(t.workflow.GetEffects()) - 1
	request := t.workflow.GetEffects()[position].GetRequest()
	declared, instance := t.turns.aliases.actor(target).declared(), ""
	if target.parent != "" {
		instance = target.name
	}
	action = t.turns.aliases.name(target.system, declared, action)
	payload := t.ignored.putBack(request.GetValue().GetTypeUrl(), request.GetValue().GetValue())
	parts := []string{t.jobSeed, strconv.Itoa(position), target.system, declared, instance, action, string(payload)}
	hash := sha256.Sum256([]byte(strings.Join(parts, "\x1f")))
	born, _, _ := strings.Cut(t.jobSeed, "-")
	id := fmt.Sprintf("%s-j%03x%x", born, min(position, 0xfff), hash[:12])
	request.Metadata[jobMetadata] = id
	return id
}
