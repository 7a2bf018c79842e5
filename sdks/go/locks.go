package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"time"
)

const (
	lockKeyPrefix = "lock/" // avoids collisions with actors of the same name
	lockTTL       = 15 * time.Second
	lockTTLMin    = time.Second // fits three renewals, each with a majority's disk write
	lockRenewals  = 3           // per TTL, which leaves time to retry a failed renewal

	// Bounds of the random pause after an attempt to acquire the lock has failed with an error.
	lockRetryMin = 50 * time.Millisecond
	lockRetryMax = 500 * time.Millisecond

	lockMovePause = 50 * time.Millisecond // before retrying a renewal at the next address
)

// LockOption is an option of [Mesh.Lock].
type LockOption func(*lock)

// LockTTL sets the lease time, after which others can acquire a lock that is not renewed. It is 15 seconds by default,
// and at least one second.
func LockTTL(ttl time.Duration) LockOption { return func(l *lock) { l.ttl = ttl } }

// LockWait sets how long to wait for the lock; 0 tries once. By default, only the context ends the wait.
func LockWait(wait time.Duration) LockOption {
	return func(l *lock) { l.wait, l.hasWait = wait, true }
}

// Lock runs work while holding a distributed lock. The fencing token grows with each holder. Pass it with each write,
// and let the resource reject tokens below the highest that it has seen, because a paused holder may continue after its
// lease has expired.
//
// Lock returns the error of work, or an error with the code "lock_taken" if the lock did not become free in time. If
// the lock is lost while work runs, its context is cancelled and the code is "lock_lost".
func (m *Mesh) Lock(ctx context.Context, system, name string, work func(ctx context.Context, token uint64) error, options ...LockOption) (err error) {
	held := &lock{entry: m.State(system, lockKeyPrefix+name), name: system + "/" + name, me: newHolder(), ttl: lockTTL}
	for _, choose := range options {
		choose(held)
	}
	if held.ttl < lockTTLMin {
		return notApplied("invalid_request", "expected a time to live of %v or more, got %v", lockTTLMin, held.ttl)
	}
	queue := newLockQueue(held.entry, held.me)
	token, until, err := held.take(ctx, queue)
	var leaving sync.WaitGroup
	leaving.Go(func() { queue.leave(ctx) }) // the work need not wait for this
	defer leaving.Wait()
	if err != nil {
		return err
	}
	working, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	renewing, stop := context.WithCancel(context.WithoutCancel(ctx)) // keep renewing until work has returned
	ended := make(chan error, 1)
	go func() {
		lost := held.renew(renewing, until)
		interrupt(lost)
		ended <- lost
	}()
	defer func() { // also when the work panics
		stop()
		if lost := <-ended; lost == nil {
			if failure := held.release(ctx); failure != nil {
				slog.Warn("crdtmesh: a lock may stay taken until its TTL ends, because its release failed", "lock", held.name, "reason", failure)
			}
		} else if err == nil || errors.Is(err, context.Canceled) {
			err = lost
		}
	}()
	return work(working, token)
}

// lock is a linearizable register that names its holder and expires unless it is renewed. Its version is the token.
type lock struct {
	entry   Key
	name    string
	me      string
	ttl     time.Duration
	wait    time.Duration
	hasWait bool
}

func newHolder() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%s/%d/%016x", host, os.Getpid(), rand.Uint64())
}

// take waits until the lock is free, and acquires it. until is when the lease expires.
func (l *lock) take(ctx context.Context, queue *lockQueue) (token uint64, until time.Time, err error) {
	waiting := ctx
	if l.hasWait {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, l.wait)
		defer cancel()
	}
	if waiting.Err() == nil && queue.hasWaiters(waiting) {
		queue.waitForTurn(waiting)
	}
	var maybeSince time.Time // start of the first attempt that may have acquired the lock
	for {
		beganAt := time.Now()
		written, err := l.write(ctx, nil, l.me, Once(l.me))
		if err == nil && written.Applied && written.Value == l.me {
			if !maybeSince.IsZero() {
				beganAt = maybeSince
			}
			return written.Version, beganAt.Add(l.ttl), nil
		}
		if err != nil {
			if MayHaveHappened(err) && maybeSince.IsZero() {
				maybeSince = beganAt
			}
			if isLockRefusal(err) {
				return 0, until, err
			}
			if waiting.Err() != nil || l.entry.mesh.isClosed() {
				if !maybeSince.IsZero() {
					_ = l.release(ctx)
				}
				return 0, until, err
			}
			pause(ctx, lockRetryMin+rand.N(lockRetryMax-lockRetryMin))
			continue
		}
		if written.Applied { // an earlier attempt acquired it, and it has expired since
			l.me = newHolder()
		}
		maybeSince = time.Time{}
		queue.waitForTurn(waiting)
		if ctx.Err() != nil {
			return 0, until, contextError(ctx.Err(), false)
		}
		if waiting.Err() != nil {
			return 0, until, notApplied("lock_taken", "lock %s is held by %v", l.name, written.Value)
		}
	}
}

func (l *lock) write(ctx context.Context, expected, value any, options ...StateOption) (*Swapped, error) {
	ctx, cancel := context.WithTimeout(ctx, l.ttl/lockRenewals)
	defer cancel()
	if value != nil {
		options = append(options, For(l.ttl))
	}
	written, err := l.entry.CompareAndSet(ctx, expected, value, options...)
	if err == nil {
		l.entry.mesh.releases.recordSuccess()
	}
	return written, err
}

// renew renews the lease until the context ends, and then returns nil. If the lock is lost, it returns the reason. A
// failed renewal is retried at the next address, because a node may vanish without closing its connections.
func (l *lock) renew(ctx context.Context, until time.Time) error {
	why, next := "nobody answered in time", l.ttl/lockRenewals
	for {
		pause(ctx, min(next, time.Until(until)))
		if ctx.Err() != nil {
			return nil
		}
		beganAt := time.Now()
		if !beganAt.Before(until) {
			return maybeApplied("lock_lost", "lock %s was lost: %s", l.name, why)
		}
		inTime, cancel := context.WithDeadline(ctx, until)
		written, err := l.write(inTime, l.me, l.me)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		next = l.ttl / lockRenewals
		if err != nil {
			why, next = err.Error(), lockMovePause
			l.entry.node = l.entry.mesh.after(l.entry.node)
		} else if !written.Applied {
			return maybeApplied("lock_lost", "lock %s was lost: %s has it", l.name, holderOf(written.Value))
		} else {
			until = beganAt.Add(l.ttl)
		}
	}
}

func holderOf(value any) any {
	if value == nil {
		return "nobody"
	}
	return value
}

// release releases the lock. If that fails, the lock becomes free when its TTL expires.
func (l *lock) release(ctx context.Context) error {
	return l.entry.mesh.releases.run(ctx, func(ctx context.Context) error {
		_, err := l.write(ctx, l.me, nil)
		return err
	})
}
