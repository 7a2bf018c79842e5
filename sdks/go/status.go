package crdtmesh

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"example.com/crdtmesh/internal/wire"
)

// headersMetadata marks the calls of a contract. Only their callers can get a status.
const headersMetadata = "crdtmesh.headers"

// statusCodes are gRPC's status codes in numeric order, starting at 1.
var statusCodes = []string{
	"cancelled", "unknown", "invalid_argument", "deadline_exceeded", "not_found", "already_exists", "permission_denied",
	"resource_exhausted", "failed_precondition", "aborted", "out_of_range", "unimplemented", "internal", "unavailable",
	"data_loss", "unauthenticated",
}

// Status is the type of a [StatusError]. A test can find it in the error of [TestActor.Call] with [errors.As].
type Status struct {
	code, message string
}

// StatusError returns an error with which a handler gives a gRPC status to the caller of a contract (your .proto service).
//
//	return nil, crdtmesh.StatusError("not_found", name)
//
// It may be wrapped. Like any error, it rolls the turn back. A caller that does not use the contract gets a
// handler_error with the code in [Error.GRPCStatus]. StatusError panics unless the code is the name of a gRPC error
// status in lower case.
func StatusError(code, message string) error {
	if !slices.Contains(statusCodes, code) {
		panic(fmt.Sprintf("StatusError: expected one of the codes %s, got %q", strings.Join(statusCodes, ", "), code))
	}
	return &Status{code, message}
}

// Code returns the name of the status, such as "not_found".
func (s *Status) Code() string { return s.code }

func (s *Status) Error() string { return s.code + ": " + s.message }

// statusCodeOf returns the code of the [StatusError] in err, or "".
func statusCodeOf(err error) string {
	if status, ok := errors.AsType[*Status](err); ok {
		return status.code
	}
	return ""
}

// failWithStatus rolls a turn back and answers with the status in err. It does nothing and returns false if there is no
// status, or the caller cannot get one.
func (c *cell) failWithStatus(next *task, err error) bool {
	var status *Status
	_, isOfContract := next.context.metadata[headersMetadata]
	if !errors.As(err, &status) || !isOfContract && next.step == nil {
		return false
	}
	typeURL, payload, err := encodePayload(&wire.StreamItem{
		IsEnd:   true,
		Outcome: wire.Outcome_NOT_APPLIED,
		Status:  &wire.CallStatus{Code: int32(slices.Index(statusCodes, status.code) + 1), Message: shortened(status.message)},
	})
	c.state.rollBack()
	return err == nil && c.turns.answers.add(finished{turn: next.turn, typeURL: typeURL, payload: payload}) == nil
}
