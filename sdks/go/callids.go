package crdtmesh

// This file derives the operation IDs of nested calls, as "Nested calls" in sdks/wire.md specifies. The derivation must
// never change, because another release may make the retry.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
)

const (
	nestedMetadata = "crdtmesh.nested"
	// raisedMetadata changes whenever a task's handler has failed, but not after a crash.
	raisedMetadata = "crdtmesh.raised"
	// scopeMetadata marks a task of a stateless actor. It may resume from a checkpoint, so a position does not identify a call.
	scopeMetadata = "crdtmesh.scope"

	separator = "\x1f"
	// familyChars is the length of the prefix that the IDs of one task's calls of one action share.
	familyChars = 12
)

// identify gives a nested call its operation ID, which replaces the name that the handler may have given it.
func (t *Turn) identify(next *call, argument any, isCommand bool) {
	name := next.metadata[operationMetadata]
	delete(next.metadata, operationMetadata)
	if t.OperationID() == "" {
		return
	}
	scope, hasScope := t.metadata[scopeMetadata]
	prefix := t.idPrefix(next.actor, next.action)
	family := digest(prefix, scope)
	position := t.countCall(family)
	id, earlierID, retryPosition := digest(prefix, position), "", "0"
	if hasScope || name != "" {
		same := digest(family, "name", name)
		if name == "" {
			same = digest(family, fingerprint(argument, next.typeURL, next.payload))
		}
		earlierID = id
		id = family[:familyChars] + digest(same, t.countCall(same))[familyChars:]
		if name == "" && t.Attempt() > 1 {
			retryPosition = position
		}
	}
	next.metadata[operationMetadata] = id
	next.metadata[nestedMetadata] = strings.Join([]string{id, earlierID, retryPosition, digit(isCommand), digit(t.isOfJob())}, ",")
}

// idPrefix identifies this turn and a called action, by stored names, which a rename does not change.
func (t *Turn) idPrefix(target actorName, action string) string {
	aliases := t.turns.aliases
	self := aliases.actor(t.self.name)
	target = aliases.actor(target)
	parts := []string{t.OperationID(), self.system, self.name, self.parent}
	if raised, hasRaised := t.metadata[raisedMetadata]; hasRaised && t.repeatsCalls {
		parts = append(parts, raised)
	}
	parts = append(parts, target.system, target.name, target.parent, aliases.name(target.system, target.declared(), action))
	return strings.Join(parts, separator)
}

// isOfJob reports whether this turn is a job, or was called by one. Its calls' IDs must then last until the job ends.
func (t *Turn) isOfJob() bool {
	origin := strings.Split(t.metadata[nestedMetadata], ",")
	return t.metadata[scopeMetadata] != "" || origin[0] == t.OperationID() && at(origin, 4) == "1"
}

// countCall returns the number of this turn's calls with a key, including the present call.
func (t *Turn) countCall(key string) string {
	t.turns.mutex.Lock()
	defer t.turns.mutex.Unlock()
	if t.callCounts == nil {
		t.callCounts = map[string]int{}
	}
	t.callCounts[key]++
	return strconv.Itoa(t.callCounts[key])
}

// aliases has the stored names of renamed actors and actions; see TurnBatch.aliases.
type aliases map[string]string

func (a aliases) name(system, actor, name string) string {
	return cmp.Or(a[system+separator+actor+separator+name], name)
}

func (a aliases) actor(actor actorName) actorName {
	if actor.parent != "" {
		actor.parent = a.name(actor.system, "", actor.parent)
	} else {
		actor.name = a.name(actor.system, "", actor.name)
	}
	return actor
}

func digest(parts ...string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(strings.Join(parts, separator))))
}

func digit(isSet bool) string {
	if isSet {
		return "1"
	}
	return "0"
}

// fingerprint hashes an argument, ignoring the order of its keys. It cannot fail, because the argument has been encoded.
func fingerprint(argument any, typeURL string, payload []byte) string {
	if message, isMessage := argument.(proto.Message); isMessage {
		payload, _ = proto.MarshalOptions{Deterministic: true}.Marshal(message)
	} else if isJSON(typeURL) {
		payload = []byte(canonicalJSON(untypedJSON(payload)))
	}
	return fmt.Sprintf("%x", sha256.Sum256(payload))
}

// untypedJSON decodes a payload that this SDK has encoded. Numbers become [json.Number], so that they stay exact.
func untypedJSON(payload []byte) (value any) {
	text, _ := unwrap(payload)
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&value)
	return value
}

// canonicalJSON formats a value as Python's json.dumps does with sorted keys.
func canonicalJSON(value any) string {
	var parts []string
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			parts = append(parts, canonicalJSON(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case map[string]any:
		for _, key := range sortedKeys(value) {
			parts = append(parts, canonicalJSON(key)+": "+canonicalJSON(value[key]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value)
	return inASCII(strings.TrimSpace(text.String()))
}
