package crdtmesh

import (
	"context"
	"maps"
	"slices"
	"strings"
)

const callIDMetadata = "crdtmesh.call-id"

// Nodes ignore a copy of the id of a pipe or forward, so no further ids may be derived from it.
const routeIDPrefix = "crdtmesh.route."

func hasUsableID(metadata map[string]string) bool {
	return metadata[operationMetadata] != "" && !strings.HasPrefix(metadata[operationMetadata], routeIDPrefix)
}

// withIdentity sets an ID that stays even if the other options copy the metadata of the running turn.
func withIdentity(name, id string) CallOption {
	return func(t *terms) {
		WithMetadata(name, id)(t)
		if t.identity == nil {
			t.identity = map[string]string{}
		}
		t.identity[name] = id
	}
}

// withoutIdentity completes options so that a copy of all of the turn's metadata loses the turn's IDs. With them, a
// target would take all further calls for retries of the first. The turn may be nil.
func (t *Turn) withoutIdentity(options []CallOption) []CallOption {
	if t == nil || len(options) == 0 {
		return options
	}
	return append(slices.Clip(options), func(chosen *terms) {
		if !t.isCopiedTo(chosen.metadata) {
			return
		}
		for _, name := range []string{operationMetadata, callIDMetadata, jobMetadata, scopeMetadata} {
			if chosen.metadata[name] == t.metadata[name] {
				delete(chosen.metadata, name)
			}
		}
		maps.Copy(chosen.metadata, chosen.identity)
	})
}

// isCopiedTo reports whether metadata has all keys of the turn's own. A sole operation ID is the handler's choice.
func (t *Turn) isCopiedTo(metadata map[string]string) bool {
	for name := range t.metadata {
		if _, isCopied := metadata[name]; !isCopied {
			return false
		}
	}
	return len(metadata) > 1 || !hasUsableID(metadata)
}

// clientOptions completes the options of [Call] and [Send], if the context is that of a turn. The returned function
// must be called with the call's error.
//
// Such a call gets no ID from the node, so a copied operation ID is what applies it once. The first call of each actor
// keeps that ID, and later calls get derived IDs. A handler's retry of a failed call gets that call's ID again.
func clientOptions(ctx context.Context, actor Actor, action string, argument any, given []CallOption) ([]CallOption, func(error)) {
	turn := TurnOf(ctx)
	options := traced(ctx, turn.withoutIdentity(given))
	if turn == nil || !hasUsableID(termsOfCall(given).metadata) || termsOfCall(options).metadata[operationMetadata] != "" {
		return options, func(error) {}
	}
	target := digest("client", actor.name.system, actor.name.name, actor.name.parent)
	typeURL, payload, _ := encodePayload(argument) // the call itself reports an error
	request := digest(target, action, fingerprint(argument, typeURL, payload))
	id := turn.swapFailed(request, "")
	if id == "" {
		id = turn.OperationID()
		if position := turn.countCall(target); position != "1" {
			id = digest(id, turn.self.name.system, turn.self.name.name, turn.self.name.parent, position)
		}
	}
	return append(options, WithOperationID(id)), func(err error) {
		if err != nil {
			turn.swapFailed(request, id)
		}
	}
}

// swapFailed records the operation ID with which a request has failed, or "" for none, and returns the previous one.
func (t *Turn) swapFailed(request, id string) string {
	t.turns.mutex.Lock()
	defer t.turns.mutex.Unlock()
	previous := t.failedCalls[request]
	delete(t.failedCalls, request)
	if id != "" {
		if t.failedCalls == nil {
			t.failedCalls = map[string]string{}
		}
		t.failedCalls[request] = id
	}
	return previous
}
