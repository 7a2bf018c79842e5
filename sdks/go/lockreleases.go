package crdtmesh

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	releaseSilence = 2 * time.Second

	// Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
	releasesInFlightMax = 128

	// A failed release is retried if another one has succeeded meanwhile. The limit is for a lock whose own node is gone.
	releaseAttemptsMax = 3
)

// lockReleases runs the lock releases of one client, a limited number at a time. Thousands of them take longer than any
// fixed timeout that a program's exit could tolerate, so the timeout counts from the latest successful release.
type lockReleases struct {
	once        sync.Once
	slots       chan struct{}
	succeededAt atomic.Pointer[time.Time]
}

// run runs an idempotent release, even if the context has ended.
func (r *lockReleases) run(ctx context.Context, release func(context.Context) error) error {
	since := time.Now()
	r.once.Do(func() { r.slots = make(chan struct{}, releasesInFlightMax) })
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	for attempt := 1; ; attempt++ {
		succeededAt := r.succeededAt.Load()
		if succeededAt != nil && succeededAt.After(since) {
			since = *succeededAt
		}
		inTime, cancel := context.WithDeadline(context.WithoutCancel(ctx), since.Add(releaseSilence))
		err := release(inTime)
		cancel()
		if err == nil {
			now := time.Now()
			r.succeededAt.Store(&now)
			return nil
		}
		if attempt == releaseAttemptsMax || r.succeededAt.Load() == succeededAt {
			return err
		}
	}
}
