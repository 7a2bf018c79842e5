package crdtmesh

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"example.com/crdtmesh/internal/wire"
)

const (
	jobMetadata         = "crdtmesh.job"
	jobTTLMetadata      = "crdtmesh.job-ttl"
	jobTimeoutMetadata  = "crdtmesh.job-timeout"
	jobPriorityMetadata = "crdtmesh.job-priority"
	jobNewMetadata      = "crdtmesh.job-new"
	// jobWait is how often a node answers who waits, also when nothing happens: so a dead one is noticed.
	jobWait = 20 * time.Second
	// stepPeriod is how often a handler's progress is sent.
	stepPeriod = 250 * time.Millisecond
)

// ErrUnknownJob matches, with [errors.Is], the "invalid_request" error for an ID that was never submitted or whose result has expired.
var ErrUnknownJob = errors.New("unknown job")

// Job is a call whose answer is kept; any program finds it again by its ID. See [Submit].
type Job struct {
	mesh *Mesh
	// ID is its name in the mesh.
	ID string
}

// Step is how far a job is, as its handler told by [Turn.Progress].
type Step struct {
	// Fraction is from 0 to 1.
	Fraction float64
	Text     string
}

// WithJobID names a job: the same ID again is the same job, so to submit it twice does no harm.
func WithJobID(id string) CallOption { return WithMetadata(jobMetadata, id) }

// WithPriority sets the priority of a job, 0 by default. Among the waiting jobs of one action at one node, a higher priority starts first.
func WithPriority(priority int) CallOption {
	return WithMetadata(jobPriorityMetadata, strconv.Itoa(priority))
}

// WithResultFor has the answer of a job kept for so long; a day without it.
func WithResultFor(length time.Duration) CallOption { return withMilliseconds(jobTTLMetadata, length) }

// WithJobTimeout ends a job that takes longer; without it a job has no deadline.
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

// Submit calls an action whose answer is kept. It returns when the call is kept on disk; the job then runs for as long as it takes,
// beside the other calls of its actor, which has no state. When its host is stopped or lost it begins again, under the same ID.
func Submit(ctx context.Context, actor Actor, action string, argument any, options ...CallOption) (Job, error) {
	isNew := termsOfCall(options).metadata[jobMetadata] == ""
	id, options := jobOptions(options)
	if isNew {
		options = append(options, WithMetadata(jobNewMetadata, id))
	}
	job := Job{actor.mesh, id}
	request, err := actor.invocation(action, argument, options)
	if err != nil {
		return job, notApplied("invalid_request", "%v", err)
	}
	// Under its ID it may be submitted twice, so it is tried again while the node is away.
	_, err = patiently[wire.InvocationRequest, wire.InvocationResponse](ctx, actor.mesh, "crdtmesh.v1.Actors/Invoke", request, 0)
	return job, err
}

// Submit calls an action whose answer is kept, when this turn has had its effect: [Submit], as an effect. It returns the ID of the job.
func (t *Turn) Submit(actor Actor, action string, argument any, options ...CallOption) string {
	id, options := jobOptions(options)
	t.Effect(actor, action, argument, options...)
	return id
}

// jobOptions make a call a job; they give its ID.
func jobOptions(options []CallOption) (string, []CallOption) {
	id := termsOfCall(options).metadata[jobMetadata]
	if id == "" {
		id = fmt.Sprintf("%011x-%s", time.Now().UnixMilli(), rand.Text()[:12])
	}
	return id, append([]CallOption{After(0), WithJobID(id)}, options...)
}

// Job is a job that any program has submitted.
func (m *Mesh) Job(id string) Job { return Job{m, id} }

// Result waits for the answer of a job until the context ends, which the job does not mind. One that was cancelled is refused with
// the reason "cancelled".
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

// Progress yields what the handler of a job tells, the last step of each second, until the job ends.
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

// Cancel ends a job wherever it runs; one that has ended stays as it is.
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

// patiently asks what a node may wait with its answer to. It asks the next node if one goes away, until none was there for as long as
// a call may take. The outcome of an error is unknown if the outcome of any attempt was unknown.
func patiently[Q, A any](ctx context.Context, mesh *Mesh, method string, request *Q, wait time.Duration) (*A, error) {
	until, pauses := time.Now().Add(wait+defaultTimeout), backoff{}
	mayHaveArrived := false
	for {
		limited, cancel := context.WithDeadline(ctx, until)
		found, err := ask[Q, A](limited, mesh, method, request)
		cancel()
		var known *Error
		if mayHaveArrived && errors.As(err, &known) {
			known.Outcome = Unknown
		}
		mayHaveArrived = MayHaveHappened(err)
		if err == nil || ctx.Err() != nil || !isTransient(err) || time.Now().After(until) {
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

// Progress tells who waits for a job how much of it is done, from 0 to 1, and what it is at. Other calls are told nothing. It may be
// called as often as the handler likes.
func (t *Turn) Progress(fraction float64, text string) {
	if !(fraction >= 0 && fraction <= 1) {
		panic(fmt.Sprintf("expected a fraction from 0 to 1, got %v", fraction))
	}
	if t.tell != nil {
		t.tell(fraction, text)
	}
}

// progress sends the steps of one job, and leaves out those that come too soon behind another.
func (t *turns) progress(turn uint64) func(float64, string) {
	var last time.Time
	return func(fraction float64, text string) {
		if time.Since(last) < stepPeriod {
			return
		}
		last = time.Now()
		t.sending.Lock()
		defer t.sending.Unlock()
		_ = t.stream.send(&wire.HostBatch{Steps: []*wire.JobStep{{Turn: turn, Fraction: fraction, Text: text}}})
	}
}
