package crdtmesh

// This file derives the operation IDs of nested calls, as "Nested calls" in sdks/wire.md specifies. The derivation must
// never change, because another release may make the retry.

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	nestedMetadata = "crdtmesh.nested"
	// raisedMetadata changes whenever a task's handler has failed, but not after a crash.
	raisedMetadata = "crdtmesh.raised"
	// scopeMetadata marks a task of a stateless actor. It may resume from a checkpoint, so a position does not identify a call.
	scopeMetadata = "crdtmesh.scope"
	// strictMetadata marks a task of which an earlier attempt may have lacked a field.
	strictMetadata = "crdtmesh.strict"

	separator = "\x1f"
	// familyChars is the length of the prefix that the IDs of one task's calls of one action share.
	familyChars = 12
	// likenessChars and slotChars are the lengths of the hashes by which a target compares a call with earlier attempts.
	likenessChars = 16
	slotChars     = 8
	// outlineChars is the length of the part of an outline that hashes the argument. The rest hashes its zero fields' names.
	outlineChars = 12

	eventIDPrefix = "\x1fevent"
)

// callID is the identity of a nested call, and has the values of nestedMetadata that differ between a turn's calls.
type callID struct {
	id, earlierID, retryPosition   string
	strictness                     string // "1" if it is strict, "2" if the call that its turn serves is, or else ""
	dropped, likeness, slot, basis string
	untimed, outline               string
	isNamed                        bool // the task's own call has a name
}

// servedCall describes the nested call that a turn serves.
type servedCall struct {
	callID
	isCommand, isOfJob bool
}

// namedRequest is what a named call has in common with the handler's retries of it.
type namedRequest struct {
	target                 actorName
	action, name, argument string
}

// identify gives a nested call its operation ID, which replaces the name that the handler may have given it. The caller
// must pass the call's error, or nil, to the returned function.
//
// After the outcome Unknown, the ID of a named call is in doubt, and equal calls reuse it until one succeeds. A request
// has several such IDs only if equal calls have overlapped. The IDs whose retry is in flight are last.
func (t *Turn) identify(next *call, argument any, isCommand bool) (ended func(error)) {
	name := next.metadata[operationMetadata]
	delete(next.metadata, operationMetadata)
	if name == "" {
		if t.OperationID() != "" {
			t.describe(next, t.nextID(next, argument, ""), isCommand)
		}
		return func(error) {}
	}
	request := namedRequest{next.actor, next.action, name, fingerprint(argument, next.typeURL, next.payload)}
	id, isRetry := t.idInDoubt(request)
	if !isRetry {
		id = t.nextID(next, argument, name)
	}
	t.describe(next, id, isCommand)
	return func(err error) { t.recordOutcome(request, id, isRetry, err) }
}

func (t *Turn) describe(next *call, id callID, isCommand bool) {
	next.metadata[operationMetadata] = id.id
	next.metadata[nestedMetadata] = strings.Join([]string{id.id, id.earlierID, id.retryPosition, digit(isCommand), digit(t.isOfJob())}, ",")
	hasMore := id.untimed != "" || id.isNamed || id.outline != ""
	hasHashes := id.slot != "" || id.basis != "" || hasMore
	if hasHashes || id.strictness != "" || id.dropped != "" {
		next.metadata[nestedMetadata] += ",0," + cmp.Or(id.strictness, "0") + "," + id.dropped
	}
	if hasHashes {
		next.metadata[nestedMetadata] += "," + id.likeness + "," + id.slot + "," + id.basis
	}
	if hasMore {
		next.metadata[nestedMetadata] += "," + id.untimed + "," + digit(id.isNamed) + "," + id.outline
	}
}

// isStrict reports whether this attempt or an earlier one may lack a field, so that their calls may differ.
func (t *Turn) isStrict() bool {
	return len(t.ignored.dropped) > 0 || t.metadata[strictMetadata] != ""
}

// idInDoubt returns the ID with which a request must be retried, if it has one.
func (t *Turn) idInDoubt(request namedRequest) (id callID, isFound bool) {
	t.turns.mutex.Lock()
	defer t.turns.mutex.Unlock()
	ids := t.inDoubt[request]
	if len(ids) == 0 {
		return callID{}, false
	}
	t.inDoubt[request] = append(ids[1:], ids[0])
	return ids[0], true
}

func (t *Turn) recordOutcome(request namedRequest, id callID, isRetry bool, err error) {
	t.turns.mutex.Lock()
	defer t.turns.mutex.Unlock()
	ids := t.inDoubt[request]
	isInDoubt := MayHaveHappened(err)
	if isRetry {
		// A failed retry says nothing about the first call, which stays in doubt unless another retry has succeeded.
		isInDoubt = err != nil && slices.Contains(ids, id)
	}
	ids = slices.DeleteFunc(ids, func(each callID) bool { return each == id })
	if isInDoubt {
		ids = slices.Insert(ids, 0, id)
	}
	switch {
	case len(ids) == 0:
		delete(t.inDoubt, request)
	case t.inDoubt == nil:
		t.inDoubt = map[namedRequest][]callID{request: ids}
	default:
		t.inDoubt[request] = ids
	}
}

// nextID counts a call that is not the handler's retry of another, and derives its identity.
func (t *Turn) nextID(next *call, argument any, name string) callID {
	if t.OperationID() == "" { // no later attempt of the turn can be recognized
		return callID{id: digest(rand.Text()), retryPosition: "0"}
	}
	scope, hasScope := t.metadata[scopeMetadata]
	prefix := t.idPrefix(next.actor, next.action)
	family := digest(prefix, scope)
	position := t.countCall(family)
	made := callID{id: digest(prefix, position), retryPosition: "0", dropped: t.ignored.hash()}
	if hasScope || name != "" {
		same := digest(family, "name", name)
		if name == "" {
			same = digest(family, fingerprint(argument, next.typeURL, t.ignored.putBack(next.typeURL, next.payload)))
		}
		made.earlierID = made.id
		made.id = family[:familyChars] + digest(same, t.countCall(same))[familyChars:]
	}
	if !hasScope {
		if name == "" {
			made.basis = t.basis(argument, next)
		}
		step := strings.TrimPrefix(prefix, t.OperationID()+separator) + separator + position
		return t.inheriting(made, step)
	}
	made.slot = digest(family, position)[:slotChars]
	if name != "" {
		made.isNamed = true
		return made
	}
	// Work that lacks a field may have begun on the other release, and a restart may have reset its attempts.
	if t.Attempt() > 1 || t.isStrict() {
		made.retryPosition = position
	}
	if t.isStrict() {
		made.strictness = "1"
	}
	reduced, now := reducedArgument(argument, next), time.Now()
	if masked := untimedArgument(reduced, cmp.Or(t.began, now), now); masked != "" {
		made.untimed = t.likeness(family, "untimed "+masked)
	}
	if reduced == "" || len(t.ignored.dropped) > 0 { // without a field, two different requests could look alike
		return made
	}
	made.likeness = t.likeness(family, reduced)
	if text, zeros := outlinedArgument(argument, next, reduced); text != "" {
		made.outline = (t.likeness(family, "outline "+text)[:outlineChars] + digest(zeros))[:likenessChars]
	}
	return made
}

// likeness returns the hash that a task's call shares with its other forms. Calls that are alike are counted.
func (t *Turn) likeness(family, reduced string) string {
	alike := digest(family, "like", reduced)
	return digest(alike, t.countCall(alike))[:likenessChars]
}

// basis returns the hashes of a turn's opaque state and of a call's masked argument, or "".
//
// A turn that may be a read has none, because its retry may rightly find a later state. Nor has a projection's event.
func (t *Turn) basis(argument any, next *call) string {
	origin, isNested := t.served()
	_, isRoute := t.metadata["crdtmesh.nested-route"]
	_, isQuery := t.metadata["crdtmesh.query"]
	if !t.hasOpaque || isRoute || isQuery || isNested && !origin.isCommand || strings.HasPrefix(t.OperationID(), eventIDPrefix) {
		return ""
	}
	masked := maskedArgument(argument, next)
	if masked == "" {
		return ""
	}
	return fmt.Sprintf("%.4x", sha256.Sum256(t.storedState)) + digest(masked)[:slotChars]
}

// inheriting adds the hashes that a call derives from the nested call that its turn serves, if there is one.
func (t *Turn) inheriting(made callID, step string) callID {
	origin, isNested := t.served()
	if !isNested {
		return made
	}
	made.dropped, made.isNamed = origin.dropped, origin.isNamed
	if origin.untimed != "" {
		made.untimed = digest(origin.untimed, step)[:likenessChars]
	}
	if len(origin.outline) == likenessChars {
		made.outline = digest(origin.outline[:outlineChars], step)[:outlineChars] + origin.outline[outlineChars:]
	}
	if origin.strictness == "1" || origin.strictness == "2" {
		made.strictness = "2"
	}
	if made.earlierID == "" { // it has no name
		made.basis = cmp.Or(made.basis, origin.basis)
	}
	if origin.slot == "" {
		return made
	}
	made.slot = digest(origin.slot, step)[:slotChars]
	if origin.likeness != "" {
		made.likeness = digest(origin.likeness, step)[:likenessChars]
	}
	return made
}

// served returns the nested call that this turn serves, if it is one.
func (t *Turn) served() (origin servedCall, isNested bool) {
	values := strings.Split(t.metadata[nestedMetadata], ",")
	origin.isCommand, origin.isOfJob = at(values, 3) == "1", at(values, 4) == "1"
	origin.strictness, origin.dropped = at(values, 6), at(values, 7)
	origin.likeness, origin.slot, origin.basis = at(values, 8), at(values, 9), at(values, 10)
	origin.untimed, origin.isNamed, origin.outline = at(values, 11), at(values, 12) == "1", at(values, 13)
	return origin, len(values) >= 4 && values[0] == t.OperationID()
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
	origin, isNested := t.served()
	return t.metadata[scopeMetadata] != "" || isNested && origin.isOfJob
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
