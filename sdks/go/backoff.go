package crdtmesh

import (
	"context"
	"math/rand/v2"
	"time"
)

// backoff is exponential backoff with jitter: the ceiling doubles from 50 ms to 2 s, and a pause is 50 to 100 % of it.
type backoff struct{ attempts int }

func (b *backoff) wait(ctx context.Context) {
	ceiling := min(50*time.Millisecond<<b.attempts, 2*time.Second)
	b.attempts = min(b.attempts+1, 10)
	pause(ctx, ceiling/2+rand.N(ceiling/2))
}

// pause waits for some time, or until the context ends.
func pause(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
