package main

import (
	"context"
	"slices"
	"sync"
	"time"

	"example.com/crdtmesh"
)

// crowd is a concurrent actor that records how its calls overlap.
func crowd() crdtmesh.Hosted {
	var mutex sync.Mutex
	running, peak, lined := 0, 0, []float64{}
	count := func(change int) {
		mutex.Lock()
		defer mutex.Unlock()
		running += change
		peak = max(peak, running)
	}
	actor := crdtmesh.NewActor("crowd", crdtmesh.Stateless).Concurrent(3).Handle("nest", nest)
	actor.Handle("wait", func(_ context.Context, _ *crdtmesh.None, seconds float64) error {
		count(1)
		defer count(-1)
		time.Sleep(time.Duration(seconds * float64(time.Second)))
		return nil
	})
	actor.Handle("peak", func(context.Context, *crdtmesh.None) (int, error) {
		mutex.Lock()
		defer mutex.Unlock()
		return peak, nil
	})
	actor.Handle("line", func(_ context.Context, _ *crdtmesh.None, seconds float64) error {
		time.Sleep(time.Duration(seconds * float64(time.Second)))
		mutex.Lock()
		defer mutex.Unlock()
		lined = append(lined, seconds)
		return nil
	})
	actor.Handle("lined", func(context.Context, *crdtmesh.None) ([]float64, error) {
		mutex.Lock()
		defer mutex.Unlock()
		return slices.Clone(lined), nil
	})
	return actor.ListenInOrder("line", "line")
}
