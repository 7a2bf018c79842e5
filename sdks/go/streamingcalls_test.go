package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// puller plays the node for one instance. It needs a bubble of synctest, which also fails if a handler never ends.
type puller struct {
	turns  *turns
	number uint64
}

func newPuller(t *testing.T, actor Hosted) *puller {
	defined, err := actor.definition("lab")
	if err != nil {
		t.Fatal(err)
	}
	host := &Host{mesh: stubMesh(nil), actors: map[string]*definition{"room": defined}}
	made := &puller{turns: newTurns(t.Context(), host, nil)}
	made.turns.sending.Lock() // keeps the answers in their queue
	t.Cleanup(made.turns.streams.close)
	made.take(&wire.TurnBatch{Bindings: []*wire.Binding{
		{Handle: 1, Target: &wire.Binding_Actor{Actor: &wire.ActorId{System: "lab", Name: "one", Parent: "room"}}},
		{Handle: 1, Target: &wire.Binding_Action{Action: "Watch"}},
	}})
	return made
}

// take passes a batch to the host, and returns its answers, or nil if the handlers wait.
func (p *puller) take(batch *wire.TurnBatch) *wire.HostBatch {
	if err := p.turns.take(batch); err != nil {
		panic(err)
	}
	synctest.Wait()
	return p.turns.answers.take(nil)
}

func (p *puller) pull(role string) *wire.HostBatch {
	p.number++
	extra := &wire.TurnExtra{Turn: p.number, Metadata: map[string]string{streamMetadata: role}}
	return p.take(&wire.TurnBatch{Turn: []uint64{p.number}, Actor: []uint32{1}, Action: []uint32{1}, Extras: []*wire.TurnExtra{extra}})
}

func (p *puller) expect(t *testing.T, role string, expected int) *wire.HostBatch {
	t.Helper()
	batch, item, got := p.pull(role), &wire.StreamItem{}, -1
	err := proto.Unmarshal(at(batch.GetPayload(), 0), item)
	err = errors.Join(err, decodePayload(item.GetValue().GetTypeUrl(), item.GetValue().GetValue(), &got))
	if err != nil || expected != got {
		t.Fatalf("%s: expected %d, got %d, %v in %v", role, expected, got, err, batch)
	}
	return batch
}

func expectFailure(t *testing.T, text string, batch *wire.HostBatch) {
	t.Helper()
	if !strings.Contains(at(batch.GetFailures(), 0).GetMessage(), text) {
		t.Fatalf("expected the failure %q, got %v", text, batch)
	}
}

// roomOf returns an actor that counts its open streams, and calls afterFirst in the second step of each.
func roomOf(afterFirst func(context.Context) error) *ActorType[*Opaque[int]] {
	return NewActor("room", Own[int]).Template().Handle("Watch", func(ctx context.Context, open *Opaque[int], send func(int) error) error {
		open.Value++
		defer func() { open.Value-- }()
		TurnOf(ctx).Broadcast("arrived", nil)
		if err := send(open.Value); err != nil {
			return err
		}
		if err := afterFirst(ctx); err != nil {
			return err
		}
		return send(open.Value)
	})
}

func TestStepsShareTheStateAndCommitTheirOwnEffectsAndCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newPuller(t, roomOf(context.Context.Err))
		if first := node.expect(t, "open:a", 1); at(first.Effects, 0).GetWorkflow().GetBroadcast() == nil {
			t.Errorf("expected the broadcast, got %v", first)
		}
		node.expect(t, "open:b", 2)
		if second := node.expect(t, "next:a", 2); len(second.Effects) > 0 {
			t.Errorf("expected no effects, got %v", second)
		}
		node.pull("close:a")
		node.expect(t, "next:b", 1)
	})
}

func TestFailedStepIsRolledBackAndEndsItsStream(t *testing.T) {
	for text, fail := range map[string]func(context.Context) error{
		"panic: bug": func(context.Context) error { panic("bug") },
		"can't pipe": func(ctx context.Context) error { TurnOf(ctx).Pipe(TurnOf(ctx).Self(), "Watch"); return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			node := newPuller(t, roomOf(fail))
			node.expect(t, "open:a", 1)
			expectFailure(t, text, node.pull("next:a"))
			expectFailure(t, "lost", node.pull("next:a"))
			node.expect(t, "open:b", 2)
		})
	}
}

func TestCancelledStepCancelsItsHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newPuller(t, roomOf(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }))
		node.expect(t, "open:a", 1)
		node.pull("next:a")
		expectFailure(t, "canceled", node.take(&wire.TurnBatch{Cancelled: []uint64{node.number}}))
	})
}

func TestNoStepStartsAfterADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newPuller(t, roomOf(func(ctx context.Context) error { TurnOf(ctx).Delete(); return nil }))
		node.expect(t, "open:a", 1)
		node.expect(t, "open:b", 2)
		if deleting := node.expect(t, "next:a", 2); !at(deleting.Effects, 0).GetDeletesInstance() {
			t.Errorf("expected a deletion, got %v", deleting)
		}
		if late := node.pull("next:b"); !at(late.Failures, 0).GetIsReturned() {
			t.Errorf("expected a returned turn, got %v", late)
		}
	})
}

func TestLeastRecentlyUsedStreamIsClosedAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newPuller(t, roomOf(context.Context.Err))
		for i := range restingCallsMax + 1 {
			node.expect(t, fmt.Sprint("open:", i), i+1)
		}
		expectFailure(t, "lost", node.pull("next:0"))
		node.expect(t, "next:1", restingCallsMax+1)
	})
}

func TestWaitingStreamsOfAStatelessActorAreNotEvictedAndEndWhenCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newPuller(t, NewActor("room", Stateless).Handle("Watch", func(ctx context.Context, _ *None, send func(int) error) error {
			err := send(1)
			<-ctx.Done()
			return err
		}))
		for i := range restingCallsMax + 1 {
			node.expect(t, fmt.Sprint("open:", i), 1)
			if answers := node.pull(fmt.Sprint("next:", i)); len(answers.GetTurn())+len(answers.GetFailures()) > 0 {
				t.Fatalf("expected all streams to wait, got %v", answers)
			}
		}
		node.take(&wire.TurnBatch{Cancelled: []uint64{node.number}})
		if open := len(node.turns.streams.open); restingCallsMax != open {
			t.Errorf("expected one stream to end, got %d open streams", open)
		}
	})
}

func TestTestActorRunsStreamsOnSlicesAndReportsAStatus(t *testing.T) {
	track := func(_ context.Context, total *Counter, amounts iter.Seq2[int64, error], send func(int64) error) error {
		for amount, err := range amounts {
			if amount < 0 {
				return fmt.Errorf("tracking: %w", StatusError("out_of_range", "negative"))
			}
			total.Increment(amount)
			if err := errors.Join(err, send(total.Value())); err != nil {
				return err
			}
		}
		return nil
	}
	actor := NewTestActor("lab", NewActor("sensor", PNCounter).Handle("Track", track))
	var status *Status
	if _, err := actor.Call(t.Context(), "Track", []int{5, -1}); !errors.As(err, &status) || status.Code() != "out_of_range" {
		t.Fatalf("expected the status, got %v", err)
	}
	turn, err := actor.Call(t.Context(), "Track", []int{1, 2})
	if err != nil || !slices.Equal([]int64{1, 3}, turn.Result.([]int64)) {
		t.Errorf("expected 1 and 3, got %v, %v", turn.Result, err)
	}
}
