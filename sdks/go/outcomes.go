package crdtmesh

import (
	"google.golang.org/protobuf/encoding/protojson"

	"example.com/crdtmesh/internal/wire"
)

const jobAnswersMetadata = "crdtmesh.job-answers"

// WithAnswers is an option of [Turn.Submit]. It names a reply action of this actor, which is called durably when the job
// has ended in any way. Its argument is the result, or the zero value if [Turn.JobError] is not nil.
func WithAnswers(action string) CallOption { return WithMetadata(jobAnswersMetadata, action) }

// JobID returns the ID of the running job or, in a reply action, of the job that has ended; otherwise "".
func (t *Turn) JobID() string {
	if ended, isReply := t.metadata["crdtmesh.job-ended"]; isReply {
		return ended
	}
	return t.metadata[jobMetadata]
}

// JobError returns, in a reply action, the [*Error] with which the job has failed, or nil if it succeeded.
func (t *Turn) JobError() error {
	text, hasFailed := t.metadata["crdtmesh.job-error"]
	if !hasFailed {
		return nil
	}
	var failure wire.CallFailure
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(text), &failure); err != nil {
		return maybeApplied("unreadable_answer", "the job has failed, and its error can't be read: %v", err)
	}
	return failureOf(failure.GetCode(), failure.GetOutcome(), failure.GetMessage(), failure.GetRefusal())
}
