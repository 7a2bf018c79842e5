package crdtmesh

import (
	"context"

	"example.com/crdtmesh/internal/wire"
)

// JobStatus is the current state of a job.
type JobStatus struct {
	// Phase is "waiting" (for its due time, a retry or a free slot), "running", "done" or "failed".
	Phase string
	// Step is the last progress that the handler reported.
	Step Step
	// Node is the node that owns the job.
	Node   string
	Actor  Actor
	Action string
	// Attempt is the number of attempts that have started.
	Attempt int
	// Err is the error of a failed job, and nil in the other phases.
	Err error
	// Traceback says where the handler of a failed job failed. Only operators get it.
	Traceback string
}

// Status returns the state of the job without waiting for its end. The error for an unknown ID matches [ErrUnknownJob].
func (j Job) Status(ctx context.Context) (JobStatus, error) {
	state, err := j.ask(ctx, &wire.JobRequest{Id: j.ID})
	if err != nil {
		return JobStatus{}, err
	}
	status := JobStatus{
		Phase: state.GetPhase(), Step: Step{state.GetFraction(), state.GetText()}, Node: state.GetNode(),
		Actor: j.mesh.named(state.GetActor()), Action: state.GetAction(),
		Attempt: int(state.GetAttempt()), Traceback: state.GetTraceback(),
	}
	if failure := state.GetFailure(); status.Phase == "failed" {
		status.Err = failureOf(failure.GetCode(), failure.GetOutcome(), failure.GetMessage(), failure.GetRefusal())
	}
	return status, nil
}
