package crdtmesh

import (
	"context"
	"log/slog"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// KeptCall is a durable call, schedule, timer, job or dead letter. See [Mesh.KeptCalls].
type KeptCall struct {
	// ID is for [Mesh.RetryCalls] and [Mesh.DropCalls], and is the same on every node. For a job, it is the job's ID.
	ID string
	// Kind is "call", "timer", "schedule", "job", "message", or "event" for an event at which a projection is stuck.
	Kind string
	// Phase is "waiting" for its due time or a host, "running", or "given up" (a dead letter, listed for a week).
	Phase  string
	Actor  Actor
	Action string
	// At is when it is due next, or when it became a dead letter.
	At time.Time
	// Times is a cron expression with its zone, or the period of a timer; "" if the call does not repeat.
	Times string
	// Reason is the error of its last attempt.
	Reason string
	// By is who requested it: an actor, or a client's role and name.
	By string
	// Step is the progress of a running job.
	Step Step
}

// KeptCalls lists the dead letters of the last week, followed by the calls that are due next, up to 1,000 in total.
func (m *Mesh) KeptCalls(ctx context.Context) ([]KeptCall, error) {
	found, err := m.listCalls(ctx, &wire.ListKeptCallsRequest{})
	return m.keptCallsIn(found), err
}

// AllKeptCalls is [Mesh.KeptCalls] without a limit, and in no particular order.
func (m *Mesh) AllKeptCalls(ctx context.Context) ([]KeptCall, error) {
	var calls []KeptCall
	for token := ""; ; {
		page, err := m.listCalls(ctx, &wire.ListKeptCallsRequest{PageToken: &token})
		if err != nil {
			return nil, err
		}
		calls = append(calls, m.keptCallsIn(page)...)
		token = page.GetNextPageToken()
		if token == "" {
			return calls, nil
		}
	}
}

func (m *Mesh) listCalls(ctx context.Context, request *wire.ListKeptCallsRequest) (*wire.ListKeptCallsResponse, error) {
	page, err := ask[wire.ListKeptCallsRequest, wire.ListKeptCallsResponse](ctx, m, "crdtmesh.v1.Actors/KeptCalls", request)
	if nodes := page.GetIncompleteNodes(); len(nodes) > 0 {
		slog.Warn("crdtmesh: the list may lack timers of silent nodes", "nodes", nodes)
	}
	return page, err
}

func (m *Mesh) keptCallsIn(found *wire.ListKeptCallsResponse) []KeptCall {
	calls := make([]KeptCall, 0, len(found.GetCalls()))
	for _, told := range found.GetCalls() {
		calls = append(calls, KeptCall{
			ID: told.GetId(), Kind: told.GetKind(), Phase: told.GetPhase(), Actor: m.named(told.GetActor()), Action: told.GetAction(),
			At: time.UnixMilli(told.GetAtMs()), Times: told.GetTimes(), Reason: told.GetReason(), By: told.GetBy(),
			Step: Step{told.GetFraction(), told.GetText()},
		})
	}
	return calls
}

// RetryCalls retries dead letters with their original operation IDs, and reports whether each existed. For operators.
func (m *Mesh) RetryCalls(ctx context.Context, ids ...string) ([]bool, error) {
	return m.changeCalls(ctx, "crdtmesh.v1.Actors/RetryCalls", ids)
}

// DropCalls removes waiting calls, dead letters and schedules, and reports whether each existed. For operators.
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

// Schedule schedules an action by a cron expression until it is dropped: Schedule(ctx, report, "send", nil, "0 6 * *
// *", "Europe/Berlin"). Each occurrence runs once in the mesh. An empty zone means UTC. It returns the first due time.
// [Expires] applies to each occurrence. For operators.
func Schedule(ctx context.Context, actor Actor, action string, argument any, times, zone string, options ...CallOption) (time.Time, error) {
	call, err := actor.invocation(action, argument, options)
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
