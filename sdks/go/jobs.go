package crdtmesh

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"example.com/crdtmesh/internal/wire"
)

const (
	jobMetadata         = "crdtmesh.job"
	jobTTLMetadata      = "crdtmesh.job-ttl"
	jobTimeoutMetadata  = "crdtmesh.job-timeout"
	jobPriorityMetadata = "crdtmesh.job-priority"
	jobNewMetadata      = "crdtmesh.job-new"
	// jobWait is how often a node responds to a waiting client even without a change, so that a dead node is noticed.
	jobWait = 20 * time.Second

	// The node's limits for a job.
	jobIDCharsMax      = 128
	jobDurationDaysMax = 3_660
	jobPriorityMax     = 1_000_000
)

// ErrUnknownJob matches, with [errors.Is], the "invalid_request" error for an ID that was never submitted or whose result has expired.
var ErrUnknownJob = errors.New("unknown job")

// Job is a durable call whose result is stored. Any program can look it up by its ID. See [Submit].
type Job struct {
	mesh *Mesh
	// ID identifies the job in the mesh.
	ID string
}

// Step is the progress of a job, as its handler reported it with [Turn.Progress].
type Step struct {
	// Fraction is from 0 to 1.
	Fraction float64
	Text     string
}

// WithJobID sets the ID of a job. Submitting the same ID again refers to the same job.
func WithJobID(id string) CallOption { return withIdentity(jobMetadata, id) }

// WithPriority sets the priority of a job, 0 by default. Among the waiting jobs of one action at one node, a higher priority starts first.
func WithPriority(priority int) CallOption {
	return WithMetadata(jobPriorityMetadata, strconv.Itoa(priority))
}

// WithResultFor sets how long the result of a job is stored; a day by default.
func WithResultFor(length time.Duration) CallOption { return withMilliseconds(jobTTLMetadata, length) }

// WithJobTimeout limits how long one attempt of a job may take. By default there is no limit.
func WithJobTimeout(length time.Duration) CallOption {
	return withMilliseconds(jobTimeoutMetadata, length)
}

func withMilliseconds(name string, length time.Duration) CallOption {
	return func(t *terms) {
		if length < time.Millisecond {
			t.err = fmt.Errorf("%s: expected a millisecond or more, got %v", name, length)
		}
		WithMetadata(name, strconv.FormatInt(length.Milliseconds(), 10))(t)
	}
}

// Submit submits a job, and returns when it is on disk. The actor must be stateless. The job runs concurrently with the
// actor's other calls, for as long as it takes. If its host is stopped or lost, it starts again with the same ID.
func Submit(ctx context.Context, actor Actor, action string, argument any, options ...CallOption) (Job, error) {
	options = TurnOf(ctx).withoutIdentity(options)
	isNew := termsOfCall(options).metadata[jobMetadata] == ""
	id, options := jobOptions(options)
	if isNew {
		options = append(options, WithMetadata(jobNewMetadata, id))
	}
	job := Job{actor.mesh, id}
	request, err := actor.invocation(action, argument, traced(ctx, options))
	if err != nil {
		return job, notApplied("invalid_request", "%v", err)
	}
	// The ID makes the submission idempotent, so it is retried after transient errors.
	_, err = patiently[wire.InvocationRequest, wire.InvocationResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/Invoke", request, 0)
	return job, err
}

// Submit submits a job after this turn is committed, and returns the job's ID. See [Submit]. It panics, which fails
// the turn, if the node would refuse the ID, a duration or the priority.
func (t *Turn) Submit(actor Actor, action string, argument any, options ...CallOption) string {
	options = t.withoutIdentity(options)
	isChosen := termsOfCall(options).metadata[jobMetadata] != ""
	id, options := jobOptions(options)
	if err := checkJobLimits(termsOfCall(options).metadata); err != nil {
		panic(err.Error())
	}
	t.Effect(actor, action, argument, options...)
	if t.jobSeed != "" && !isChosen {
		return t.nameJob(actor.name, action)
	}
	return id
}

// checkJobLimits returns an error if the node would refuse a job that a turn submits. The node checks the same limits,
// but only after the turn is committed and the handler has given out the job's ID.
func checkJobLimits(metadata map[string]string) error {
	id := metadata[jobMetadata]
	isUnprintable := func(sign rune) bool { return !unicode.IsPrint(sign) }
	if utf8.RuneCountInString(id) > jobIDCharsMax || strings.ContainsFunc(id, isUnprintable) {
		return fmt.Errorf("expected a job ID of 1 to %d printable characters, got %.64q", jobIDCharsMax, id)
	}
	number := func(name string) int64 {
		found, _ := strconv.ParseInt(metadata[name], 10, 64) // 0 if the option is not set
		return found
	}
	for _, name := range []string{jobTTLMetadata, jobTimeoutMetadata} {
		if number(name) > (jobDurationDaysMax * 24 * time.Hour).Milliseconds() {
			return fmt.Errorf("%s: expected at most %d days, got %d ms", name, jobDurationDaysMax, number(name))
		}
	}
	if priority := number(jobPriorityMetadata); priority < -jobPriorityMax || priority > jobPriorityMax {
		return fmt.Errorf("%s: expected %d to %d, got %d", jobPriorityMetadata, -jobPriorityMax, jobPriorityMax, priority)
	}
	return nil
}

// jobOptions returns the job's ID, and the options that make a call a job.
func jobOptions(options []CallOption) (string, []CallOption) {
	id := termsOfCall(options).metadata[jobMetadata]
	if id == "" {
		id = fmt.Sprintf("%011x-%s", time.Now().UnixMilli(), rand.Text()[:12])
	}
	return id, slices.Concat([]CallOption{After(0)}, options, []CallOption{WithJobID(id)})
}

// Job returns a handle for a job that any program has submitted.
func (m *Mesh) Job(id string) Job { return Job{m, id} }

// Result waits for the result of a job. If the context ends first, the job continues. A cancelled job returns a refusal
// with the reason "cancelled".
func Result[T any](ctx context.Context, job Job) (T, error) {
	var result T
	var last *wire.JobState
	for state, err := range job.states(ctx, true) {
		if err != nil {
			return result, err
		}
		last = state
	}
	if failure := last.GetFailure(); failure != nil {
		return result, failureOf(failure.GetCode(), failure.GetOutcome(), failure.GetMessage(), failure.GetRefusal())
	}
	if err := decodePayload(last.GetAnswer().GetTypeUrl(), last.GetAnswer().GetValue(), &result); err != nil {
		return result, maybeApplied("unreadable_answer", "job %s was done, but its answer can't be read: %v", job.ID, err)
	}
	return result, nil
}

// Progress yields the steps that the job's handler reports, at most one per second, until the job ends.
func (j Job) Progress(ctx context.Context) iter.Seq2[Step, error] {
	return func(yield func(Step, error) bool) {
		before := Step{}
		for state, err := range j.states(ctx, false) {
			step := Step{state.GetFraction(), state.GetText()}
			if (err != nil || !hasEnded(state) && step != before) && !yield(step, err) {
				return
			}
			before = step
		}
	}
}

// Cancel cancels the job. A job that has already ended keeps its outcome.
func (j Job) Cancel(ctx context.Context) error {
	_, err := j.ask(ctx, &wire.JobRequest{Id: j.ID, Cancel: true})
	return err
}

// Retry starts a failed job again under the same ID, as [Mesh.RetryCalls] does. It reports false if the job is not a dead letter.
// For operators.
func (j Job) Retry(ctx context.Context) (bool, error) {
	if _, err := j.ask(ctx, &wire.JobRequest{Id: j.ID}); err != nil {
		return false, err
	}
	found, err := j.mesh.RetryCalls(ctx, j.ID)
	return len(found) == 1 && found[0], err
}

// states yields the state of a job after each change, until the job has ended. With untilEnd the node may skip changes.
func (j Job) states(ctx context.Context, untilEnd bool) iter.Seq2[*wire.JobState, error] {
	return func(yield func(*wire.JobState, error) bool) {
		request := &wire.JobRequest{Id: j.ID, UntilEnd: untilEnd, WaitMs: uint32(jobWait.Milliseconds())}
		for {
			state, err := j.ask(ctx, request)
			if err != nil {
				yield(nil, err)
				return
			}
			if state.GetVersion() != request.GetSeen() && !yield(state, nil) || hasEnded(state) {
				return
			}
			request.Seen = state.GetVersion()
		}
	}
}

func (j Job) ask(ctx context.Context, request *wire.JobRequest) (*wire.JobState, error) {
	wait := time.Duration(request.GetWaitMs()) * time.Millisecond
	state, err := patiently[wire.JobRequest, wire.JobState](ctx, j.mesh, "crdtmesh.v1.Actors/Job", request, wait)
	var known *Error
	if errors.As(err, &known) && known.Code == "invalid_request" && strings.Contains(known.Message, " is not known here") {
		known.cause = ErrUnknownJob
	}
	return state, err
}

// patiently makes an idempotent call, to which the node may delay its response by wait. It retries transient errors
// until wait plus the default timeout has passed. The outcome of an error is unknown if the outcome of any attempt was
// unknown.
//
// An attempt may last until the context's deadline, like any call. A long poll may not, because its context covers the
// whole series of polls.
func patiently[Q, A any](ctx context.Context, mesh *Mesh, method string, request *Q, wait time.Duration) (*A, error) {
	until, pauses := time.Now().Add(wait+defaultTimeout), backoff{}
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline || wait > 0 {
		deadline = until
	}
	mayHaveArrived := false
	for {
		limited, cancel := context.WithDeadline(ctx, deadline)
		found, err := ask[Q, A](limited, mesh, method, request)
		cancel()
		var known *Error
		if mayHaveArrived && errors.As(err, &known) {
			changed := *known // the error may be shared, as errClosed is
			changed.Outcome, err = Unknown, &changed
		}
		mayHaveArrived = MayHaveHappened(err)
		if err == nil || ctx.Err() != nil || mesh.isClosed() || !isTransient(err) || time.Now().After(until) {
			return found, err
		}
		if submission, ok := any(request).(*wire.InvocationRequest); ok && mayHaveArrived {
			delete(submission.Metadata, jobNewMetadata) // another node may have the job by now
		}
		pauses.wait(ctx)
	}
}

func hasEnded(state *wire.JobState) bool {
	return state.GetPhase() == "done" || state.GetPhase() == "failed"
}
