package crdtmesh

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"

	"example.com/crdtmesh/internal/wire"
)

// Refuse returns an error with which a handler rejects a call on purpose, so that the caller can tell it from a bug.
//
//	return crdtmesh.Refuse("sold_out", "only 3 left", map[string]any{"left": 3})
//
// The caller gets an [Error] with Reason and Values. The values must be JSON-serializable, up to about 900 characters
// in total.
func Refuse(reason, message string, values map[string]any) error {
	if message == "" {
		message = reason
	}
	return &Error{Code: "handler_error", Outcome: NotApplied, Message: message, Reason: reason, Values: values}
}

const refusalSizeMax = 1_024 // the longest refusal that a node forwards

type refusal struct {
	Reason string         `json:"reason"`
	Values map[string]any `json:"values"`
}

// refused sets Reason and Values from a serialized refusal, if there is one.
func (e *Error) refused(text string) *Error {
	told := refusal{}
	if text != "" && unmarshalExact([]byte(text), &told) == nil {
		e.Reason, e.Values = told.Reason, told.Values
	}
	return e
}

// failureOfTurn converts a handler's error to the message for the node.
func failureOfTurn(err error) *wire.TurnFailure {
	var known *Error
	if !errors.As(err, &known) || known.Reason == "" {
		return &wire.TurnFailure{Message: err.Error(), GrpcStatus: statusCodeOf(err)}
	}
	values := known.Values
	if values == nil {
		values = map[string]any{}
	}
	data, err := json.Marshal(refusal{known.Reason, values})
	if err != nil {
		return &wire.TurnFailure{Message: fmt.Sprintf("%s: expected JSON values: %v", known.Reason, err)}
	}
	text := inASCII(string(data))
	if len(text) > refusalSizeMax {
		return &wire.TurnFailure{Message: fmt.Sprintf("%s: reason and values of at most %d characters, got %d", known.Reason, refusalSizeMax, len(text))}
	}
	return &wire.TurnFailure{Message: known.Message, Refusal: text}
}

// inASCII replaces non-ASCII characters with JSON escapes, because headers can't carry them.
func inASCII(text string) string {
	written := strings.Builder{}
	for _, sign := range text {
		if sign < 0x7f {
			written.WriteRune(sign)
			continue
		}
		for _, unit := range utf16.Encode([]rune{sign}) {
			fmt.Fprintf(&written, `\u%04x`, unit)
		}
	}
	return written.String()
}
