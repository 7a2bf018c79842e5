package crdtmesh

import (
	"context"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestCloseReturnsAfterACallToARemoteNode(t *testing.T) {
	node := newFakeNode(t)
	go func() {
		stream := <-node.calls
		batch, _ := stream.Receive()
		_ = stream.Send(&wire.ReplyBatch{Id: batch.GetId()})
	}()
	if _, err := Call[any](t.Context(), node.mesh.Actor("home", "work"), "do", nil); err != nil {
		t.Fatal(err)
	}
	settle()
	inBackground(t, "Close", node.mesh.Close)()
}

func TestConsumeEndsWithItsContextAfterAMessage(t *testing.T) {
	node := newFakeNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		_ = (<-node.consumers).Send(&wire.KeptMessage{Id: 1})
		settle()
		cancel()
	}()
	var last error
	inBackground(t, "Consume", func() {
		for _, last = range Consume[any](ctx, node.mesh, "home", "sold", "billing") {
		}
	})()
	if CodeOf(last) != "cancelled" {
		t.Errorf("got %v", last)
	}
}

func TestRejectionArrivesIfItsReasonIsNotUTF8(t *testing.T) {
	node := newFakeNode(t)
	go func() {
		for message, err := range Consume[any](t.Context(), node.mesh, "home", "sold", "billing") {
			if err == nil {
				message.Reject("caf\xe9")
			}
		}
	}()
	stream := <-node.consumers
	_, _ = stream.Receive()
	_ = stream.Send(&wire.KeptMessage{Id: 1})
	var batch *wire.ConsumeBatch
	inBackground(t, "the wait for the rejection", func() { batch, _ = stream.Receive() })()
	if got := at(batch.GetTaken(), 0).GetRejected(); got != "caf\ufffd" {
		t.Errorf("got %q", got)
	}
}

func TestRequestThatCannotBeEncodedIsNotApplied(t *testing.T) {
	mesh := newFakeNode(t).mesh
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	found := map[string]error{"Publish": mesh.Publish(ctx, "home", "caf\xe9", 1, true)}
	for _, err := range Subscribe[any](ctx, mesh, "home", "caf\xe9") {
		found["Subscribe"] = err
	}
	for _, err := range Consume[any](ctx, mesh, "home", "caf\xe9", "billing") {
		found["Consume"] = err
	}
	for name, err := range found {
		if CodeOf(err) != "invalid_request" || MayHaveHappened(err) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
