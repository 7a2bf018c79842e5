package main

import (
	"context"
	"errors"
	"time"

	"example.com/crdtmesh"
)

// workTime is long enough for a job to report its progress.
const workTime = 800 * time.Millisecond

// job submits a job, and returns its progress reports and its result, which it looks up by ID.
func (p *program) job(ctx context.Context, asked command) (any, error) {
	job, err := crdtmesh.Submit(ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument, crdtmesh.WithResultFor(time.Hour))
	if err != nil {
		return nil, err
	}
	steps := []any{}
	for step, err := range job.Progress(ctx) {
		if err != nil {
			return nil, err
		}
		steps = append(steps, []any{step.Fraction, step.Text})
	}
	answer, err := crdtmesh.Result[any](ctx, p.mesh.Job(job.ID))
	return map[string]any{"steps": steps, "answer": answer}, err
}

// rerun retries a job that has failed, and asks for a job that does not exist.
func (p *program) rerun(ctx context.Context, asked command) (any, error) {
	job, err := crdtmesh.Submit(ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument, crdtmesh.WithPriority(-5))
	if err != nil {
		return nil, err
	}
	_, _ = crdtmesh.Result[any](ctx, job)
	isRetried, err := job.Retry(ctx)
	_, _ = crdtmesh.Result[any](ctx, job)
	_, _ = p.mesh.DropCalls(ctx, job.ID)
	return []bool{isRetried, errors.Is(p.mesh.Job("nobody's").Cancel(ctx), crdtmesh.ErrUnknownJob)}, err
}

// status runs a job, and returns its final status.
func (p *program) status(ctx context.Context, asked command) (any, error) {
	job, err := crdtmesh.Submit(ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument)
	if err != nil {
		return nil, err
	}
	_, _ = crdtmesh.Result[any](ctx, job)
	status, err := job.Status(ctx)
	return map[string]any{"phase": status.Phase, "actor": status.Actor.String(), "attempt": status.Attempt, "code": crdtmesh.CodeOf(status.Err)}, err
}
