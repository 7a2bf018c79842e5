package crdtmesh

import (
	"context"
	"strings"
	"testing"
)

func TestConcurrentDeclaresItsLimit(t *testing.T) {
	for expected, limit := range map[string][]int{"256": nil, "20": {20}} {
		defined, err := NewActor("quotes", Stateless).Concurrent(limit...).definition("shop")
		expectEqual(t, nil, err)
		expectEqual(t, expected, defined.declared.GetMetadata().GetTags()[concurrentTag])
	}
}

func TestConcurrentIsRefusedWithAStateOrAnInvalidLimit(t *testing.T) {
	for expected, actor := range map[string]Hosted{
		"for stateless actors": NewActor("visits", PNCounter).Concurrent(),
		"got [0]":              NewActor("quotes", Stateless).Concurrent(0),
		"got [4097]":           NewActor("quotes", Stateless).Concurrent(4097),
	} {
		if _, err := actor.definition("shop"); err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("expected an error with %q, got %v", expected, err)
		}
	}
}

func TestTestActorOverlapsTheCallsOfAConcurrentActor(t *testing.T) {
	handed := make(chan int)
	door := NewTestActor("shop", NewActor("door", Stateless).Concurrent().
		Handle("give", func(_ context.Context, _ *None, number int) error { handed <- number; return nil }).
		Handle("take", func(context.Context, *None) (int, error) { return <-handed, nil }))
	given := make(chan error)
	go func() {
		_, err := door.Call(context.Background(), "give", 7)
		given <- err
	}()
	turn, err := door.Call(context.Background(), "take", nil)
	expectEqual(t, nil, err)
	expectEqual(t, nil, <-given)
	expectEqual(t, any(7), turn.Result)
}
