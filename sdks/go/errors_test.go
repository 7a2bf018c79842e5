package crdtmesh

import (
	"errors"
	"io"
	"testing"

	"connectrpc.com/connect"
)

func TestOnlyTheNodeCanDeclareARequestInvalid(t *testing.T) {
	truncated := statusError(t.Context(), connect.NewError(connect.CodeInvalidArgument, io.ErrUnexpectedEOF))
	if CodeOf(truncated) != "connection_lost" || !MayHaveHappened(truncated) {
		t.Errorf("expected a lost connection with an unknown outcome, got %v", truncated)
	}
	refused := statusError(t.Context(), connect.NewWireError(connect.CodeInvalidArgument, errors.New("no key")))
	if CodeOf(refused) != "invalid_request" {
		t.Errorf("expected an invalid request, got %v", refused)
	}
}
