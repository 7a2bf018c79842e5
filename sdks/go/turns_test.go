package crdtmesh

import (
	"context"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

// replies is a host stream that only records what the host sends.
type replies chan string

func (r replies) send(batch *wire.HostBatch) error {
	for _, payload := range batch.GetPayload() {
		r <- string(payload[2:]) // after the header of the JSON wrapper
	}
	for _, failure := range batch.GetFailures() {
		r <- failure.GetMessage()
	}
	return nil
}
func (r replies) receive() (*wire.TurnBatch, error) { return nil, nil }
func (r replies) endSending() error                 { return nil }

// The node numbers its actors again after 61,000 names, and does not send their states again.
func TestActorKeepsItsStateUnderANewHandleUntilItIsReleased(t *testing.T) {
	visits := NewActor("visits", PNCounter)
	visits.Handle("count", func(_ context.Context, s *Counter, _ any) (int64, error) {
		s.Increment(1)
		return s.Value(), nil
	})
	defined, err := visits.definition("home")
	if err != nil {
		t.Fatal(err)
	}
	host := &Host{mesh: &Mesh{}, actors: map[string]*definition{"visits": defined}, leaving: newLatch()}
	sent := make(replies, 1)
	turns := newTurns(t.Context(), host, sent)
	go turns.write()

	for i, step := range []struct {
		handle     uint32
		isReleased bool
		expected   string
	}{{7, false, "1"}, {1, false, "2"}, {2, true, "1"}, {3, false, "2"}} {
		batch := &wire.TurnBatch{Turn: []uint64{uint64(i + 1)}, Actor: []uint32{step.handle}, Action: []uint32{1}}
		batch.Bindings = []*wire.Binding{
			{Handle: step.handle, Target: &wire.Binding_Actor{Actor: &wire.ActorId{System: "home", Name: "visits"}}},
			{Handle: 1, Target: &wire.Binding_Action{Action: "count"}},
		}
		if step.isReleased {
			batch.Released = []uint32{step.handle}
		}
		if err := turns.take(batch); err != nil {
			t.Fatal(err)
		}
		if got := <-sent; step.expected != got {
			t.Errorf("turn %d: expected %s, got %s", i+1, step.expected, got)
		}
	}
}

func TestChainedTurnIsGivenBackUnlessTheTurnThatItNamesHasSucceeded(t *testing.T) {
	visits := NewActor("visits", PNCounter)
	visits.Handle("count", func(_ context.Context, s *Counter, _ any) (int64, error) {
		s.Increment(1)
		return s.Value(), nil
	})
	defined, err := visits.definition("home")
	if err != nil {
		t.Fatal(err)
	}
	host := &Host{mesh: &Mesh{}, actors: map[string]*definition{"visits": defined}, leaving: newLatch()}
	sent := make(replies, 1)
	turns := newTurns(t.Context(), host, sent)
	go turns.write()

	for i, step := range []struct {
		action, expected string
		afterTurn        uint64
	}{{"count", "1", 0}, {"count", "2", 1}, {"other", `visits has no action "other"`, 2}, {"count", "", 3}, {"count", "3", 0}} {
		turn := uint64(i + 1)
		batch := &wire.TurnBatch{Turn: []uint64{turn}, Actor: []uint32{1}, Action: []uint32{1}}
		batch.Extras = []*wire.TurnExtra{{Turn: turn, AfterTurn: step.afterTurn}}
		batch.Bindings = []*wire.Binding{
			{Handle: 1, Target: &wire.Binding_Actor{Actor: &wire.ActorId{System: "home", Name: "visits"}}},
			{Handle: 1, Target: &wire.Binding_Action{Action: step.action}},
		}
		if err := turns.take(batch); err != nil {
			t.Fatal(err)
		}
		if got := <-sent; step.expected != got {
			t.Errorf("turn %d: expected %q, got %q", turn, step.expected, got)
		}
	}
}
