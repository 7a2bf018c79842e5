package crdtmesh

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

func confirmLeaving(t *testing.T, stream *connect.BidiStream[wire.HostBatch, wire.TurnBatch]) {
	for {
		batch, err := stream.Receive()
		if err != nil {
			t.Fatal(err)
		}
		if batch.GetLeaving() {
			_ = stream.Send(&wire.TurnBatch{Left: true})
			settle()
			return
		}
	}
}

func untilCancelled() Hosted {
	return NewActor("work", Stateless).Handle("do", func(ctx context.Context, _ *None) error {
		<-ctx.Done()
		return ctx.Err()
	})
}

func TestLeaveReturnsIfTheNodeDiesBeforeTheLastAnswer(t *testing.T) {
	node := newFakeNode(t)
	host, stream := node.serve(t, untilCancelled(), &wire.TurnExtra{Turn: 1})
	wait := inBackground(t, "Leave", func() { _ = host.Leave(context.Background()) })
	confirmLeaving(t, stream)
	node.die()
	wait()
}

func TestLeavingHostCancelsATurnAndAnswersItBeforeItCloses(t *testing.T) {
	host, stream := newFakeNode(t).serve(t, untilCancelled(), &wire.TurnExtra{Turn: 1})
	go func() { _ = host.Leave(t.Context()) }()
	confirmLeaving(t, stream)
	_ = stream.Send(&wire.TurnBatch{Cancelled: []uint64{1}})
	inBackground(t, "the stream", func() {
		if batch, err := stream.Receive(); len(batch.GetFailures()) != 1 {
			t.Errorf("expected a failure, got %v and %v", batch, err)
		}
		if batch, err := stream.Receive(); err == nil {
			t.Errorf("expected the end, got %v", batch)
		}
	})()
}

func TestCancelledJobThatKeepsRunningDelaysAShutdownOnlyByTheDrainTimeout(t *testing.T) {
	begun := make(chan context.Context)
	work := NewActor("work", Stateless).Handle("do", func(ctx context.Context, _ *None) error {
		begun <- ctx
		<-t.Context().Done()
		return nil
	})
	host, stream := newFakeNode(t).serve(t, work, &wire.TurnExtra{Turn: 1, Metadata: map[string]string{jobMetadata: "j"}})
	job := <-begun
	_ = stream.Send(&wire.TurnBatch{Cancelled: []uint64{1}})
	<-job.Done()
	wait := inBackground(t, "Leave", func() { _ = host.drain(context.Background(), 200*time.Millisecond) })
	confirmLeaving(t, stream)
	wait()
}

func TestJobThatArrivesAfterTheDrainTimeoutDoesNotPreventAShutdown(t *testing.T) {
	begun := make(chan struct{})
	work := NewActor("work", Stateless).Handle("do", func(context.Context, *None) error {
		close(begun)
		<-t.Context().Done()
		return nil
	})
	host, stream := newFakeNode(t).serve(t, work)
	wait := inBackground(t, "Leave", func() { _ = host.drain(context.Background(), 0) })
	<-host.jobsOverdue.closed
	settle()
	extras := []*wire.TurnExtra{{Turn: 1, Metadata: map[string]string{jobMetadata: "j"}}}
	_ = stream.Send(&wire.TurnBatch{Turn: []uint64{1}, Actor: []uint32{1}, Action: []uint32{1}, Extras: extras})
	<-begun
	_ = stream.Send(&wire.TurnBatch{Cancelled: []uint64{1}})
	confirmLeaving(t, stream)
	wait()
}

func TestHostAnnouncesItsLeaveWithWhatRemainsOfItsDrainTimeout(t *testing.T) {
	for name, isGraceful := range map[string]bool{"Leave": true, "Close": false} {
		node := newFakeNode(t)
		host, stream := node.serve(t, NewActor("work", Stateless))
		if isGraceful {
			host.beginLeave(time.Hour)
		} else {
			go node.mesh.Close()
		}
		batch, err := stream.Receive()
		for err == nil && !batch.GetLeaving() {
			batch, err = stream.Receive()
		}
		if err != nil || isGraceful != (batch.GetDrainLeftMs() > 0) {
			t.Errorf("%s: got %v, %v", name, batch, err)
		}
	}
}
