package crdtmesh

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// turnContext is the context of a handler. Its timer and channel are created on first use, because few handlers wait,
// and a timer for each turn would wake a thread each time.
type turnContext struct {
	Turn
	life     context.Context // the stream's context
	deadline time.Time       // zero for none

	// isClaimed is set by whichever comes first: the start of the turn, or its return to the node.
	isClaimed atomic.Bool

	mutex   sync.Mutex
	context context.Context
	cancel  context.CancelFunc
	isOver  bool
}

func (c *turnContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }
func (c *turnContext) Done() <-chan struct{}       { return c.made().Done() }
func (c *turnContext) Err() error                  { return c.made().Err() }

func (c *turnContext) Value(key any) any {
	if key == (turnKey{}) {
		return &c.Turn
	}
	return c.made().Value(key)
}

func (c *turnContext) made() context.Context {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.context == nil {
		if c.deadline.IsZero() {
			c.context, c.cancel = context.WithCancel(c.life)
		} else {
			c.context, c.cancel = context.WithDeadline(c.life, c.deadline)
		}
		if c.isOver {
			c.cancel()
		}
	}
	return c.context
}

// end cancels the context.
func (c *turnContext) end() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isOver = true
	if c.cancel != nil {
		c.cancel()
	}
}

// hasEnded reports whether Err would return an error, without creating the inner context.
func (c *turnContext) hasEnded() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.isOver || !c.deadline.IsZero() && !time.Now().Before(c.deadline) || c.life.Err() != nil
}
