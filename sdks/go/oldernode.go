package crdtmesh

import (
	"strings"

	"example.com/crdtmesh/internal/wire"
)

// previous release: its nodes ignore an expiry, and know no per-node actors. This whole file goes with it.

// isOlder reports whether a node has the previous release, or a later patch of it.
func isOlder(version string) bool {
	return strings.HasPrefix(version, "1.")
}

func needsUpgrade(feature string) string {
	return feature + " needs version " + Version + " on all nodes, and this node has " + nodeVersionMin + ": upgrade them"
}

// withRemedy replaces an older node's error about the type of a table's rows, which names no remedy.
func withRemedy(message string) string {
	if strings.HasPrefix(message, "no data type 'Row'") {
		return needsUpgrade("a table")
	}
	return message
}

func hasExpiry(call *wire.InvocationRequest) bool {
	return call.GetMetadata()["crdtmesh.expires"] != ""
}

// askOlder makes a unary call at an older node, unless the request has an expiry.
func askOlder[Q, A any](request *Q, call func() (*A, error)) (*A, error) {
	var expires, namesNode bool
	switch request := any(request).(type) {
	case *wire.InvocationRequest:
		expires, namesNode = hasExpiry(request), request.GetMetadata()["crdtmesh.node"] != ""
	case *wire.ScheduleRequest:
		expires = hasExpiry(request.GetCall())
	case *wire.PublishRequest:
		expires = request.GetExpiresMs() != 0
	}
	if expires {
		return nil, notApplied("invalid_request", "%s", needsUpgrade("an expiry"))
	}
	answer, err := call()
	if namesNode && CodeOf(err) == "unknown_actor" { // for other actors, the node obeys OnNode
		return nil, notApplied("unknown_actor", "%s; %s", messageOf(err), needsUpgrade("a per-node actor"))
	}
	return answer, err
}

// checkForOlder returns an error if a turn has requested an expiry.
func (f finished) checkForOlder() error {
	expires := f.expiresMs != 0
	for _, effect := range f.workflow.GetEffects() {
		expires = expires || hasExpiry(effect.GetRequest())
	}
	if expires {
		return notApplied("invalid_request", "%s", needsUpgrade("an expiry"))
	}
	return nil
}

// explainOlder adds the remedy to an older node's refusal, which takes the new declarations for malformed tags.
func explainOlder(refusal string) string {
	if strings.Contains(refusal, "crdtmesh.placement") || strings.Contains(refusal, "crdtmesh.cron") {
		return refusal + "; " + needsUpgrade("PerNode or CronExpiring")
	}
	return refusal
}
