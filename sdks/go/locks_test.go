package crdtmesh

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheNextAddressFollowsTheOneThatIsConnected(t *testing.T) {
	a, b := &connection{address: "a"}, &connection{address: "b"}
	mesh := &Mesh{nodes: []*connection{a, b}, current: a}
	if mesh.after(nil) != b || mesh.after(b) != a {
		t.Errorf("expected b, then a")
	}
	mesh.current = nil
	if mesh.after(nil) != a {
		t.Errorf("expected the first address where none is connected")
	}
}

func TestReleasesEndOnlyAfterTwoSecondsWithoutASuccess(t *testing.T) {
	for _, each := range []struct {
		latency, total time.Duration
		released       int64
	}{{time.Second, 8 * time.Second, 1000}, {time.Hour, 2 * time.Second, 0}} {
		synctest.Test(t, func(t *testing.T) {
			var releases lockReleases
			var released atomic.Int64
			var group sync.WaitGroup
			release := func(ctx context.Context) error {
				pause(ctx, each.latency)
				return ctx.Err()
			}
			beganAt := time.Now()
			for range 1000 {
				group.Go(func() {
					if releases.run(t.Context(), release) == nil {
						released.Add(1)
					}
				})
			}
			group.Wait()
			if released.Load() != each.released || time.Since(beganAt) != each.total {
				t.Errorf("expected %d in %v, got %d in %v", each.released, each.total, released.Load(), time.Since(beganAt))
			}
		})
	}
}

func TestASlowReleaseSucceedsWhileOtherLocksAreAcquired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var releases lockReleases
		err := releases.run(t.Context(), func(ctx context.Context) error {
			for range 10 {
				pause(ctx, time.Second)
				releases.recordSuccess()
			}
			return ctx.Err()
		})
		if err != nil {
			t.Errorf("expected a release, got %v", err)
		}
	})
}

func TestOnlyAnswersToEarlierCallsExtendARelease(t *testing.T) {
	for askedAfter, isReleased := range map[time.Duration]bool{0: true, time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			var releases lockReleases
			askedAt := time.Now().Add(askedAfter)
			err := releases.run(t.Context(), func(ctx context.Context) error {
				for range 10 {
					pause(ctx, time.Second)
					releases.recordAnswer(askedAt)
				}
				return ctx.Err()
			})
			expectEqual(t, isReleased, err == nil)
		})
	}
}
