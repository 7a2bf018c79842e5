package crdtmesh

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	// inFlightMax limits a client's queued and sent calls, so that a burst fits an actor's mailbox. Further calls wait.
	// Nested calls are exempt, because the calls in flight may be waiting for them.
	inFlightMax = 1024

	// roundTripsLeftMin is how many recent round trips the remaining time of a call that has waited must cover. It is
	// not sent otherwise, because it would probably time out with an unknown outcome.
	roundTripsLeftMin = 3

	// roundTripMemory is how long the longest round trip counts as recent.
	roundTripMemory = 5 * time.Second

	lateMessage = "not sent, because it waited too long behind this client's other calls; " +
		"use a longer timeout, or make fewer calls at once"

	// bulkCounted is how long a batch counts toward its limit. An older one waits for something else than its turn, such
	// as a majority, and must not hold up local writes.
	bulkCounted = 2 * time.Second
)

// bulkClasses has the limit of batches of rows or records in flight from each size in bytes, because their cost grows
// with their size.
var bulkClasses = [...]struct{ sizeMin, limit int }{{32 << 10, 8}, {8 << 10, 32}, {2 << 10, 128}}

// bulkLimits lets the end of a burst of batches wait in the client, where a timeout has a known outcome.
type bulkLimits struct {
	mutex       sync.Mutex
	slots       [len(bulkClasses)]chan struct{}
	roundTrip   time.Duration // the longest recent one
	roundTripAt time.Time
}

// slotsFor returns the semaphore of a request, or nil if it has no limit.
func (b *bulkLimits) slotsFor(request any) chan struct{} {
	switch request.(type) {
	case *wire.AppendRequest, *wire.UpdateManyRequest:
	default:
		return nil
	}
	size := proto.Size(request.(proto.Message))
	b.mutex.Lock()
	defer b.mutex.Unlock()
	for i, class := range bulkClasses {
		if size >= class.sizeMin {
			if b.slots[i] == nil {
				b.slots[i] = make(chan struct{}, class.limit)
			}
			return b.slots[i]
		}
	}
	return nil
}

// take waits for a request's turn, and refuses it if too little time is left by then. The context must have a deadline.
// Call release once the request has ended.
func (b *bulkLimits) take(ctx context.Context, request any) (release func(), err error) {
	slots := b.slotsFor(request)
	if slots == nil {
		return func() {}, nil
	}
	since := time.Now()
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		if ctx.Err() == context.DeadlineExceeded {
			return nil, lateError()
		}
		return nil, contextError(ctx.Err(), false)
	}
	sentAt := time.Now()
	deadline, _ := ctx.Deadline()
	if deadline.Sub(sentAt) <= min(roundTripsLeftMin*b.longest(0), sentAt.Sub(since)) {
		<-slots
		return nil, lateError()
	}
	release = sync.OnceFunc(func() {
		b.longest(time.Since(sentAt))
		<-slots
	})
	time.AfterFunc(bulkCounted, release)
	return release, nil
}

// longest records a round trip unless it is 0, and returns the longest recent one.
func (b *bulkLimits) longest(took time.Duration) time.Duration {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if took > 0 && (took >= b.roundTrip || time.Since(b.roundTripAt) > roundTripMemory) {
		b.roundTrip, b.roundTripAt = took, time.Now()
	}
	return b.roundTrip
}

// lateError is the error of a batch that was not sent in time.
func lateError() error {
	err := contextError(context.DeadlineExceeded, false)
	err.Message = lateMessage
	return err
}

// add queues a call, or lets it wait if the limit may be reached. The caller of each method here holds the mutex.
func (c *calls) add(asked *call) {
	if asked.caller != nil || len(c.waiting) == 0 && len(c.queue)+len(c.sent) < inFlightMax {
		c.queue = append(c.queue, asked)
		return
	}
	asked.isWaiting, asked.since = true, time.Now()
	c.waiting = append(c.waiting, asked)
}

// admit queues the oldest waiting calls, as far as the limit allows.
func (c *calls) admit() {
	if len(c.waiting) == 0 {
		return
	}
	now := time.Now()
	for room := c.room(); room > 0 && len(c.waiting) > 0; {
		next := c.waiting[0]
		c.waiting[0], c.waiting = nil, c.waiting[1:]
		switch {
		case isWithdrawn(next):
		// A call that has most of its time left is always sent, because the slow calls may have had other actions.
		case next.deadline.Sub(now) <= min(roundTripsLeftMin*c.roundTrip, now.Sub(next.since)):
			c.refuseLate(next)
		default:
			next.isWaiting = false
			c.queue = append(c.queue, next)
			room--
		}
	}
}

// room returns how many more calls the limit allows.
func (c *calls) room() int {
	room := inFlightMax
	for _, asked := range c.queue {
		if asked.caller == nil {
			room--
		}
	}
	for _, asked := range c.sent {
		if asked.caller == nil {
			room--
		}
	}
	return room
}

// isWithdrawn reports whether the caller of a call in calls.waiting has stopped waiting.
func isWithdrawn(asked *call) bool { return !asked.isWaiting }

// refuseLate fails a waiting call that has too little time left.
func (c *calls) refuseLate(asked *call) {
	err := c.unsent(context.DeadlineExceeded)
	if c.absence == nil {
		err.Message = lateMessage
	}
	asked.answer <- answer{err: err}
}

// wakeForWaiting makes the writer check the waiting calls. Call it whenever other calls may have ended.
func (c *calls) wakeForWaiting() {
	if len(c.waiting) > 0 {
		c.wake()
	}
}

// measure records the round trip of the oldest of these answered calls.
func (c *calls) measure(ids []uint64) {
	if len(c.waiting) == 0 || len(ids) == 0 {
		return
	}
	if oldest := c.sent[slices.Min(ids)]; oldest != nil {
		now := time.Now()
		if took := now.Sub(oldest.since); took >= c.roundTrip || now.Sub(c.roundTripAt) > roundTripMemory {
			c.roundTrip, c.roundTripAt = took, now
		}
	}
}
