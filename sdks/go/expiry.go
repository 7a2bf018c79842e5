package crdtmesh

import (
	"context"
	"slices"
	"time"
)

// expiryStep is the minimum time between two scans for expired calls.
const expiryStep = 10 * time.Millisecond

// expect ensures that expire runs by the deadline. The caller holds the mutex. One timer serves all calls of a client,
// because setting a timer wakes a thread, which costs more than the rest of a call.
func (c *calls) expect(deadline time.Time) {
	if !c.expiresAt.IsZero() && !deadline.Before(c.expiresAt) {
		return
	}
	c.expiresAt = deadline
	if c.expiry == nil {
		c.expiry = time.AfterFunc(time.Until(deadline), c.expire)
	} else {
		c.expiry.Reset(time.Until(deadline))
	}
}

// expire fails the calls whose deadline has passed. Calls in flight get answerGrace longer, because the node knows
// their outcome.
func (c *calls) expire() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	now, next := time.Now(), time.Time{}
	isOver := func(end time.Time) bool {
		if now.Before(end) && (next.IsZero() || end.Before(next)) {
			next = end
		}
		return !now.Before(end)
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(asked *call) bool {
		if isWithdrawn(asked) {
			return true
		}
		if !isOver(asked.deadline) {
			return false
		}
		c.refuseLate(asked)
		return true
	})
	c.wakeForWaiting()
	c.queue = slices.DeleteFunc(c.queue, func(asked *call) bool {
		if !isOver(asked.deadline) {
			return false
		}
		asked.answer <- answer{err: c.unsent(context.DeadlineExceeded)}
		return true
	})
	for id, asked := range c.sent {
		if isOver(asked.deadline.Add(answerGrace)) {
			c.end(id, answer{err: contextError(context.DeadlineExceeded, true)})
			c.cancelled = append(c.cancelled, id)
			c.wake()
		}
	}
	c.expiresAt = time.Time{}
	if earliest := now.Add(expiryStep); !next.IsZero() && next.Before(earliest) {
		next = earliest
	}
	if !next.IsZero() {
		c.expect(next)
	}
}
