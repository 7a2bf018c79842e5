package crdtmesh

import (
	"context"
	"regexp"
	"slices"
)

// The metadata of the W3C trace context.
const (
	traceparentMetadata = "traceparent"
	tracestateMetadata  = "tracestate"
)

// Traceparent returns the call's W3C trace context, or "" if it is not traced. Effects pass it on, and so do calls that
// are made with the handler's context, unless they set their own with WithMetadata("traceparent", ...).
func (t *Turn) Traceparent() string { return t.metadata[traceparentMetadata] }

var traceparentFormat = regexp.MustCompile(`^[0-9a-f]{2}-([0-9a-f]{32})-`)

func (t *Turn) traceID() string { return at(traceparentFormat.FindStringSubmatch(t.Traceparent()), 1) }

// traced adds the trace context to a call's options, if the context is that of a traced turn.
func traced(ctx context.Context, options []CallOption) []CallOption {
	turn := TurnOf(ctx)
	if turn == nil || turn.Traceparent() == "" {
		return options
	}
	return append(slices.Clip(options), turn.passTrace)
}

// passTrace is a CallOption that must come last.
func (t *Turn) passTrace(chosen *terms) {
	if _, hasOwn := chosen.metadata[traceparentMetadata]; hasOwn {
		return
	}
	for _, name := range []string{traceparentMetadata, tracestateMetadata} {
		if t.metadata[name] != "" {
			WithMetadata(name, t.metadata[name])(chosen)
		}
	}
}
