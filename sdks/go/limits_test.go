package crdtmesh

import (
	"context"
	"sync/atomic"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestRoutesOfJobsObeyTheLimitOfTheirAction(t *testing.T) {
	var running atomic.Int32
	counts := make(chan int32, 3)
	work := NewActor("work", Stateless).Limit("do", 1).Handle("do", func(context.Context, *None) error {
		defer running.Add(-1)
		counts <- running.Add(1)
		settle()
		return nil
	})
	var extras []*wire.TurnExtra
	for turn := range uint64(3) {
		extras = append(extras, &wire.TurnExtra{Turn: turn + 1, Metadata: map[string]string{jobMetadata: "j"}})
	}
	newFakeNode(t).serve(t, work, extras...)
	for range extras {
		if count := <-counts; count != 1 {
			t.Errorf("expected one turn at a time, got %d", count)
		}
	}
}
