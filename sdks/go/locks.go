package crdtmesh

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

const (
	lockKeyPrefix = "lock/" // so that an actor of the same name is another entry
	lockTTL       = 15 * time.Second
	lockTTLMin    = time.Second // three renewals fit in, each with a round trip and the disks of a majority
	lockRenewals  = 3           // within a time to live: two tries may fail

	// Who waits looks again after an eighth of the time that it has waited, within these bounds.
	lockLookMin = 50 * time.Millisecond
	lockLookMax = 500 * time.Millisecond

	lockReleaseTimeout = 2 * time.Second

	lockMovePause = 50 * time.Millisecond // between two renewals at different addresses: none of them may be there
)

// LockOption is an option of [Mesh.Lock].
type LockOption func(*lock)

// LockTTL is after how long others get the lock when its holder is not heard of any more: 15 seconds by default, one at least.
func LockTTL(ttl time.Duration) LockOption { return func(l *lock) { l.ttl = ttl } }

// LockWait is how long to wait for the lock; 0 tries once. Without it the wait ends with the context alone.
func LockWait(wait time.Duration) LockOption {
	return func(l *lock) { l.wait, l.hasWait = wait, true }
}

// Lock does work while no other program has the lock. The token grows with each holder: give it along with each write, and let the
// resource refuse any that is lower than the highest one that it has seen, since a holder that stood still may go on too late.
//
// The error is that of the work. Its code is "lock_taken" when others had the lock for as long as the caller would wait. When the
// lock is lost while the work runs, the context of the work ends, and the code is "lock_lost".
func (m *Mesh) Lock(ctx context.Context, system, name string, work func(ctx context.Context, token uint64) error, options ...LockOption) (err error) {
	held := &lock{entry: m.State(system, lockKeyPrefix+name), name: system + "/" + name, me: newHolder(), ttl: lockTTL}
	for _, choose := range options {
		choose(held)
	}
	if held.ttl < lockTTLMin {
		return notApplied("invalid_request", "expected a time to live of %v or more, got %v", lockTTLMin, held.ttl)
	}
	token, until, err := held.take(ctx)
	if err != nil {
		return err
	}
	working, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	renewing, stop := context.WithCancel(context.WithoutCancel(ctx)) // the work may need time to end with its context
	ended := make(chan error, 1)
	go func() {
		lost := held.renew(renewing, until)
		interrupt(lost)
		ended <- lost
	}()
	defer func() { // also when the work panics
		stop()
		if lost := <-ended; lost == nil {
			held.release(ctx)
		} else if err == nil || errors.Is(err, context.Canceled) {
			err = lost
		}
	}()
	return work(working, token)
}

// lock is an agreed value that names its holder, and expires when nobody renews it. Its version is the token.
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

// take waits until the lock is free, and takes it; until is when others may have it unless it is renewed.
func (l *lock) take(ctx context.Context) (token uint64, until time.Time, err error) {
	cameAt := time.Now()
	var maybeSince time.Time // when the first try began that may have taken it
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
			if code := CodeOf(err); code == "forbidden" || code == "invalid_operation" || code == "invalid_request" {
				return 0, until, err
			}
			if ctx.Err() != nil || l.isLate(cameAt) {
				if !maybeSince.IsZero() {
					l.release(ctx)
				}
				return 0, until, err
			}
			pause(ctx, lockLookMin+rand.N(lockLookMax-lockLookMin))
			continue
		}
		if written.Applied { // by an earlier try, and it has expired since
			l.me = newHolder()
		}
		maybeSince = time.Time{}
		if !l.isLate(cameAt) {
			l.look(ctx, cameAt)
		}
		if ctx.Err() != nil {
			return 0, until, contextError(ctx.Err(), false)
		}
		if l.isLate(cameAt) {
			return 0, until, notApplied("lock_taken", "lock %s is held by %v", l.name, written.Value)
		}
	}
}

func (l *lock) isLate(cameAt time.Time) bool { return l.hasWait && time.Since(cameAt) >= l.wait }

// look waits until the lock seems to be free, or the time is over; whoever comes first gets it.
func (l *lock) look(ctx context.Context, cameAt time.Time) {
	for ctx.Err() == nil && !l.isLate(cameAt) {
		waited := time.Since(cameAt)
		ceiling := min(lockLookMax, max(lockLookMin, waited/8))
		next := ceiling/2 + rand.N(ceiling/2)
		if l.hasWait {
			next = min(next, l.wait-waited)
		}
		pause(ctx, next)
		if found, err := l.entry.Get(ctx, "LWWRegister"); err == nil && found == nil {
			return
		}
	}
}

func (l *lock) write(ctx context.Context, expected, value any, options ...StateOption) (*Swapped, error) {
	ctx, cancel := context.WithTimeout(ctx, l.ttl/lockRenewals)
	defer cancel()
	if value != nil {
		options = append(options, For(l.ttl))
	}
	return l.entry.CompareAndSet(ctx, expected, value, options...)
}

// renew prolongs the lock's life until the context ends, which gives nil; or says why the lock is lost. A node may go without a
// word: a renewal without an answer is made again at the next address.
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

// release removes this holder; where that fails the lock is free when its time is over.
func (l *lock) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockReleaseTimeout)
	defer cancel()
	_, _ = l.write(ctx, l.me, nil)
}
