package crdtmesh

import (
	"context"
	"log/slog"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// KeptCall is a call that is kept in the mesh: it waits, comes again, runs, or was given up. See [Mesh.KeptCalls].
type KeptCall struct {
	// ID is for [Mesh.RetryCalls] and [Mesh.DropCalls], and the same on every node; of a job its own, for [Mesh.Job].
	ID string
	// Kind is "call", "timer", "schedule", "job" or "message".
	Kind string
	// Phase is "waiting" for its time or for a host, "running", or "given up", for a week.
	Phase  string
	Actor  Actor
	Action string
	// At is when it is due next, or was given up.
	At time.Time
	// Times say when it comes again: a cron expression with its zone, or the period of a timer; "" for once.
	Times string
	// Reason is how its last try failed.
	Reason string
	// By is who asked for it: an actor, or role and name of a client.
	By string
	// Step is how far a job is that runs.
	Step Step
}

// KeptCalls lists what was given up in the last week, then what is due next, a thousand at most.
func (m *Mesh) KeptCalls(ctx context.Context) ([]KeptCall, error) {
	found, err := ask[wire.ListKeptCallsRequest, wire.ListKeptCallsResponse](ctx, m, "crdtmesh.v1.Actors/KeptCalls", &wire.ListKeptCallsRequest{})
	calls := make([]KeptCall, 0, len(found.GetCalls()))
	for _, told := range found.GetCalls() {
		calls = append(calls, KeptCall{
			ID: told.GetId(), Kind: told.GetKind(), Phase: told.GetPhase(), Actor: m.named(told.GetActor()), Action: told.GetAction(),
			At: time.UnixMilli(told.GetAtMs()), Times: told.GetTimes(), Reason: told.GetReason(), By: told.GetBy(),
			Step: Step{told.GetFraction(), told.GetText()},
		})
	}
	return calls, err
}

// RetryCalls has calls made again that were given up, under their operation IDs. It reports for each whether there was one. For operators.
func (m *Mesh) RetryCalls(ctx context.Context, ids ...string) ([]bool, error) {
	return m.changeCalls(ctx, "crdtmesh.v1.Actors/RetryCalls", ids)
}

// DropCalls has nobody make calls any more, and ends schedules. It reports for each whether there was one. For operators.
func (m *Mesh) DropCalls(ctx context.Context, ids ...string) ([]bool, error) {
	return m.changeCalls(ctx, "crdtmesh.v1.Actors/DropCalls", ids)
}

// CancelCall cancels the waiting call of a system that was made [WithCallID]. It reports false if the call has started, has ended or
// never existed. During a partition, an unreachable node may still run the call.
func (m *Mesh) CancelCall(ctx context.Context, system, id string) (bool, error) {
	request := &wire.CancelCallRequest{System: system, CallId: id}
	found, err := ask[wire.CancelCallRequest, wire.CancelCallResponse](ctx, m, "crdtmesh.v1.Actors/CancelCall", request)
	return found.GetCancelled(), err
}

func (m *Mesh) changeCalls(ctx context.Context, method string, ids []string) ([]bool, error) {
	found, err := ask[wire.KeptCallIds, wire.KeptCallsChanged](ctx, m, method, &wire.KeptCallIds{Ids: ids})
	return found.GetFound(), err
}

// Schedule has an action called at the times of a cron expression, once in the mesh, until it is dropped: Schedule(ctx, report, "send",
// nil, "0 6 * * *", "Europe/Berlin"). Without a zone it speaks of UTC. It returns when it is due first. For operators.
func Schedule(ctx context.Context, actor Actor, action string, argument any, times, zone string) (time.Time, error) {
	call, err := actor.invocation(action, argument, nil)
	if err != nil {
		return time.Time{}, notApplied("invalid_request", "%v", err)
	}
	request := &wire.ScheduleRequest{Call: call, Cron: times, Zone: zone}
	found, err := ask[wire.ScheduleRequest, wire.ScheduleResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/Schedule", request)
	for _, warning := range found.GetWarnings() {
		slog.Warn("crdtmesh: " + warning)
	}
	return time.UnixMilli(found.GetNextMs()), err
}
