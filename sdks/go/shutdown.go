package crdtmesh

import (
	"context"
	"math"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// DefaultDrainTimeout is how long [Host.Leave] waits for running jobs if its context has no deadline.
const DefaultDrainTimeout = 5 * time.Second

// returnTime is the time in which a host gives unfinished jobs back to its node, and answers its last calls.
const returnTime = time.Second

// sameSignal is the time in which a repeated signal is ignored, because a launcher may forward a signal that the
// terminal has already sent.
const sameSignal = 500 * time.Millisecond

// latch is a channel that is closed once.
type latch struct {
	closed chan struct{}
	once   sync.Once
}

func newLatch() *latch  { return &latch{closed: make(chan struct{})} }
func (l *latch) close() { l.once.Do(func() { close(l.closed) }) }

func (l *latch) isClosed() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

// ShuttingDown returns a channel that is closed when the host or its node begins to shut down. A job then has the drain timeout to
// finish. After that its context is cancelled and it starts again on another host, so a long job should save its progress.
func (t *Turn) ShuttingDown() <-chan struct{} { return t.shutdown }

// Leave shuts the host down gracefully. It takes no new jobs and waits for the running jobs, while it still serves other calls. Then
// it takes no further turns and answers those that it has.
//
// Jobs may run until shortly before the context's deadline, or for [DefaultDrainTimeout] if there is none. A job that is still
// running then is cancelled, and starts again on another host. When the context ends, the host ends at once.
func (h *Host) Leave(ctx context.Context) error {
	timeout := DefaultDrainTimeout
	if deadline, hasDeadline := ctx.Deadline(); hasDeadline {
		timeout = time.Until(deadline)
		timeout -= min(returnTime, timeout/10)
	}
	return h.drain(ctx, timeout)
}

// LeaveOnSignal serves until SIGTERM or SIGINT, and then leaves as [Host.Leave] does, with the given time for running jobs. A second
// signal cancels the jobs at once. It also returns if the host ends for another reason, with the error of [Host.Wait].
func (h *Host) LeaveOnSignal(drainTimeout time.Duration) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	defer signal.Stop(signals)
	select {
	case <-signals:
	case <-h.ended:
		return h.endedBy
	}
	h.beginLeave(drainTimeout)
	first, timeout := time.Now(), time.After(drainTimeout)
	for isWaiting := true; isWaiting; {
		select {
		case <-signals:
			isWaiting = time.Since(first) < sameSignal
		case <-timeout:
			isWaiting = false
		case <-h.ended:
			return h.endedBy
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), returnTime)
	defer cancel()
	_ = h.drain(ctx, 0) // an error only means that handlers outlasted the timeout
	return nil
}

func (h *Host) drain(ctx context.Context, timeout time.Duration) error {
	h.beginLeave(timeout)
	defer time.AfterFunc(timeout, h.jobsOverdue.close).Stop()
	select {
	case <-h.ended:
		return h.endedBy
	case <-ctx.Done():
		h.stop()
		<-h.ended
		return ctx.Err()
	}
}

func (h *Host) beginLeave(drainTimeout time.Duration) {
	ends := time.Now().Add(drainTimeout)
	h.drainEnds.Store(&ends)
	h.leaving.close()
}

// drainLeftMs returns what remains of the drain timeout.
func (h *Host) drainLeftMs() uint32 {
	ends := h.drainEnds.Load()
	if ends == nil {
		return 0
	}
	return uint32(min(max(0, time.Until(*ends).Milliseconds()), math.MaxUint32))
}

// announceClose tells the nodes that this client's hosts end on purpose, because a node raises an alert for a host that
// vanishes. It waits until they have read that, or for returnTime, but not for any handler.
func (m *Mesh) announceClose() {
	m.isClosing.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), returnTime)
	defer cancel()
	var announcements sync.WaitGroup
	for key := range m.hostStreams.Range {
		open := key.(*turns)
		go open.leaveAtOnce()
		announcements.Go(func() {
			select {
			case <-open.life.Done():
			case <-ctx.Done():
			}
		})
	}
	announcements.Wait()
}

// leaveAtOnce sends the finished answers and `leaving`, and half-closes the stream, which the node then ends.
func (t *turns) leaveAtOnce() {
	t.sending.Lock()
	defer t.sending.Unlock()
	if t.send() == nil && t.stream.send(&wire.HostBatch{Leaving: true}) == nil {
		_ = t.stream.endSending() // Close cancels the stream in any case
	}
}
