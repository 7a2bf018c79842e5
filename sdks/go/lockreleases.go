package crdtmesh

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	releaseSilence = 2 * time.Second

	// Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
	releasesInFlightMax = 128

	// A failed release is retried if another write has succeeded meanwhile. The limit is for a lock whose own node is gone.
	releaseAttemptsMax = 3
)

var errReleaseUnanswered = errors.New("nobody answered in time")

// lockReleases runs the lock releases of one client, a limited number at a time. Thousands of them take longer than any
// fixed timeout that a program's exit could tolerate, so the timeout counts from the latest successful write to any lock.
// Acquisitions and renewals count too, because a release may be queued behind thousands of them. For the same
// reason, so do the client's other unary calls, if they began before that write or before the releases.
type lockReleases struct {
	once        sync.Once
	slots       chan struct{}
	succeededAt atomic.Pointer[time.Time]
	markAt      atomic.Pointer[time.Time] // the calls that began by then count
	pending     atomic.Int64
}

// run runs an idempotent release, even if the context has ended.
func (r *lockReleases) run(ctx context.Context, release func(context.Context) error) error {
	beganAt := time.Now()
	if r.pending.Add(1) == 1 { // otherwise each new release would let local reads prolong the earlier ones
		r.markAt.Store(&beganAt)
	}
	defer r.pending.Add(-1)
	r.once.Do(func() { r.slots = make(chan struct{}, releasesInFlightMax) })
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	for attempt := 1; ; attempt++ {
		succeededAt := r.succeededAt.Load()
		err := r.attempt(ctx, beganAt, release)
		if err == nil {
			r.recordSuccess()
			return nil
		}
		if attempt == releaseAttemptsMax || r.succeededAt.Load() == succeededAt {
			return err
		}
	}
}

// recordSuccess records that a majority has answered a write to one of the client's locks.
func (r *lockReleases) recordSuccess() {
	now := time.Now()
	r.succeededAt.Store(&now)
	r.markAt.Store(&now)
}

// recordAnswer records the success of a unary call. Calls after the mark do not count, because a node without a
// majority may answer local reads forever.
func (r *lockReleases) recordAnswer(askedAt time.Time) {
	if markAt := r.markAt.Load(); markAt != nil && !askedAt.After(*markAt) {
		now := time.Now()
		r.succeededAt.Store(&now)
	}
}

func (r *lockReleases) timeLeft(since time.Time) time.Duration {
	if succeededAt := r.succeededAt.Load(); succeededAt != nil && succeededAt.After(since) {
		since = *succeededAt
	}
	return time.Until(since.Add(releaseSilence))
}

// attempt waits while other writes succeed, because a retry would queue behind all of the client's requests again.
func (r *lockReleases) attempt(ctx context.Context, beganAt time.Time, release func(context.Context) error) error {
	if r.timeLeft(beganAt) <= 0 {
		return errReleaseUnanswered
	}
	inTime, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	go func() {
		for inTime.Err() == nil && r.timeLeft(beganAt) > 0 {
			pause(inTime, r.timeLeft(beganAt))
		}
		cancel()
	}()
	err := release(inTime)
	if err != nil && inTime.Err() != nil {
		return errReleaseUnanswered
	}
	return err
}
