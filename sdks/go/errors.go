package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// Error says why a call failed, and what became of it.
type Error struct {
	// Code is the node's reason, such as "handler_error" or "timeout"; or one of this side: "not_connected", "connection_lost",
	// "cancelled", "invalid_request".
	Code string
	// Outcome is [NotApplied] or [Unknown].
	Outcome Outcome
	// Message is for people. That of a "handler_error" is the handler's own.
	Message string
	// Reason says for programs why the action refused the call, such as "sold_out"; it is empty for other failures. See [Refuse].
	Reason string
	// Values are what else the action tells programs then.
	Values map[string]any

	cause error
	token string // what a later read in the same session waits for, to see what the call may have done
}

// Outcome says what became of a call that failed.
type Outcome string

const (
	// NotApplied means that nothing was changed: a retry is safe.
	NotApplied Outcome = "not_applied"
	// Unknown means that the call may have had its effect, or still get it: retry it with [WithOperationID].
	Unknown Outcome = "unknown"
)

func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Message) }

// Unwrap gives the context's error of a call that its caller gave up.
func (e *Error) Unwrap() error { return e.cause }

// MayHaveHappened reports whether the call behind an error may have had its effect. It is false for nil, and for an error that
// says that nothing was changed.
func MayHaveHappened(err error) bool {
	var known *Error
	if errors.As(err, &known) {
		return known.Outcome != NotApplied
	}
	return err != nil
}

// CodeOf is the code of an error of this package, and "" for any other.
func CodeOf(err error) string {
	var known *Error
	if errors.As(err, &known) {
		return known.Code
	}
	return ""
}

// messageOf is the message of an error without its code, for a message that says more.
func messageOf(err error) string {
	var known *Error
	if errors.As(err, &known) {
		return known.Message
	}
	return err.Error()
}

func notApplied(code, format string, arguments ...any) *Error {
	return &Error{Code: code, Outcome: NotApplied, Message: fmt.Sprintf(format, arguments...)}
}

func maybeApplied(code, format string, arguments ...any) *Error {
	return &Error{Code: code, Outcome: Unknown, Message: fmt.Sprintf(format, arguments...)}
}

// contextError is the error of a call whose context has ended while it was under way, by the context's error.
func contextError(reason error, isSent bool) *Error {
	code := "cancelled"
	if errors.Is(reason, context.DeadlineExceeded) {
		code = "timeout"
	}
	if !isSent {
		return &Error{Code: code, Outcome: NotApplied, Message: "the caller stopped waiting before the call was sent", cause: reason}
	}
	return &Error{Code: code, Outcome: Unknown, Message: "the caller stopped waiting with the call in flight", cause: reason}
}

func failureOf(code wire.ErrorCode, outcome wire.Outcome, message, refusal string) *Error {
	name := strings.ToLower(strings.TrimPrefix(code.String(), "ERROR_CODE_"))
	if _, isKnown := wire.ErrorCode_name[int32(code)]; !isKnown {
		name = "unspecified" // of a newer node
	}
	found := &Error{Code: name, Outcome: outcomeOf(outcome == wire.Outcome_NOT_APPLIED), Message: message}
	return found.refused(refusal)
}

// statusError translates how a gRPC call ended. The node's own words are in its trailing metadata; without them gRPC gave up.
func statusError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	var status *connect.Error
	if !errors.As(err, &status) {
		return maybeApplied("connection_lost", "%v", err)
	}
	if found := trailerError(status.Meta(), status.Message()); found != nil {
		return found
	}
	if ctx.Err() != nil {
		return contextError(ctx.Err(), true)
	}
	switch status.Code() {
	case connect.CodeDeadlineExceeded:
		return maybeApplied("timeout", "the node did not answer in time")
	case connect.CodeUnimplemented:
		return notApplied("invalid_request", "the node is older than this SDK (%s) and doesn't know the call: %s", Version, status.Message())
	case connect.CodeInvalidArgument:
		return notApplied("invalid_request", "%s", status.Message())
	case connect.CodeUnauthenticated, connect.CodePermissionDenied:
		return notApplied("forbidden", "%s", status.Message())
	}
	if isDialError(err) {
		return notApplied("not_connected", "%s", status.Message())
	}
	return maybeApplied("connection_lost", "%s", status.Message())
}

func trailerError(trailer http.Header, message string) *Error {
	code := trailer.Get("crdtmesh-error")
	if code == "" {
		return nil
	}
	outcome := outcomeOf(trailer.Get("crdtmesh-outcome") == string(NotApplied))
	found := &Error{Code: code, Outcome: outcome, Message: message, token: trailer.Get("crdtmesh-token")}
	return found.refused(trailer.Get("crdtmesh-refusal"))
}

func outcomeOf(isNotApplied bool) Outcome {
	if isNotApplied {
		return NotApplied
	}
	return Unknown
}
