package crdtmesh

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	queueKeyPrefix = "lock-queue/"
	queueTTL       = time.Minute     // removes the tickets that dead waiters left behind
	queueTimeout   = 2 * time.Second // of each call; none of them waits for other nodes
	ticketDigits   = 15              // a fixed width, so that tickets sort as text

	// How long the lock may stay free before the second waiter skips the first. Each doubling of the position adds a
	// step, so that the first live waiter acts first.
	queueSkip     = time.Second
	queueSkipStep = 250 * time.Millisecond

	// Only this many waiters watch the lock, so that a release does not wake a whole long queue. The others sleep for
	// about the shortest time in which those ahead can take their turns, because each check reads all tickets.
	queueWatchersMax = 16
	queueTurn        = 20 * time.Millisecond
	queueSleepMax    = 5 * time.Second

	// The pauses between a watcher's checks: while another waiter is about to take the lock, and otherwise, in case the
	// watch has failed.
	queueHandoffPause = 50 * time.Millisecond
	queueWatchedPause = time.Second
)

var ticketPattern = regexp.MustCompile(fmt.Sprintf(`^\d{%d} `, ticketDigits))

// lockQueue is one waiter's use of the queue of a lock; see sdks/wire.md. The queue only decides who tries next. Mutual
// exclusion rests on the lock's register alone, so errors of the queue can be ignored.
type lockQueue struct {
	lock, entry Key
	waiter      string
	ticket      string
	idleTicket  string // the first ticket, if the lock has been free during its turn
	hasWaited   bool
	isRefused   bool          // for example, because the client's token covers only the lock's own key
	released    chan struct{} // capacity 1
	stopWatch   context.CancelFunc
}

func newLockQueue(lock Key, waiter string) *lockQueue {
	entry := lock.mesh.State(lock.system, queueKeyPrefix+strings.TrimPrefix(lock.key, lockKeyPrefix))
	return &lockQueue{lock: lock, entry: entry, waiter: waiter, released: make(chan struct{}, 1)}
}

// isLockRefusal reports whether repeating the request would fail in the same way.
func isLockRefusal(err error) bool {
	code := CodeOf(err)
	return code == "forbidden" || code == "invalid_operation" || code == "invalid_request"
}

func (q *lockQueue) hasWaiters(ctx context.Context) bool {
	tickets, _ := q.tickets(ctx)
	return len(tickets) > 0
}

// waitForTurn joins the queue, and returns when this waiter should try the lock, or when the context ends.
func (q *lockQueue) waitForTurn(ctx context.Context) {
	if q.hasWaited {
		q.pause(ctx, queueHandoffPause) // the last turn failed although the lock appeared free
	}
	q.hasWaited = true
	// The free time is summed, because programs that bypass the queue may never leave the lock free for long.
	var idle time.Duration
	for ctx.Err() == nil && !q.lock.mesh.isClosed() {
		beganAt := time.Now()
		ahead := q.ticketsAhead(ctx)
		isFree := q.isFree(ctx)
		if ctx.Err() != nil {
			return
		}
		if len(ahead) == 0 || ahead[0] != q.idleTicket {
			q.idleTicket, idle = "", 0
		}
		if isFree {
			if len(ahead) == 0 {
				return
			}
			q.idleTicket = ahead[0]
			if idle >= queueSkip+time.Duration(float64(queueSkipStep)*math.Log2(float64(len(ahead)))) {
				q.update(ctx, "remove", ahead...)
				return
			}
		}
		next := queueWatchedPause
		if len(ahead) >= queueWatchersMax {
			q.endWatch() // simultaneous arrivals may have sorted before this waiter
			next = min(time.Duration(len(ahead))*queueTurn, queueSleepMax)
		} else {
			q.ensureWatch()
			if isFree {
				next = queueHandoffPause
			}
		}
		q.pause(ctx, next)
		if isFree {
			idle += time.Since(beganAt)
		}
	}
}

// leave ends the watch and removes the ticket. If that fails, the next waiter removes it. An idle first ticket is
// removed too, or it would forever block programs that give up before they may skip it.
func (q *lockQueue) leave(ctx context.Context) {
	q.endWatch()
	if q.idleTicket != "" {
		q.update(context.WithoutCancel(ctx), "remove", q.ticket, q.idleTicket)
	} else if q.ticket != "" {
		q.update(context.WithoutCancel(ctx), "remove", q.ticket)
	}
}

// ticketsAhead returns the tickets before this waiter's own, and adds that ticket if it is missing.
func (q *lockQueue) ticketsAhead(ctx context.Context) []string {
	tickets, isRead := q.tickets(ctx)
	if !isRead {
		return nil
	}
	if q.ticket == "" {
		var last uint64
		if len(tickets) > 0 {
			last, _ = strconv.ParseUint(tickets[len(tickets)-1][:ticketDigits], 10, 64)
		}
		q.ticket = fmt.Sprintf("%0*d %s", ticketDigits, last+1, q.waiter)
	}
	if !slices.Contains(tickets, q.ticket) {
		q.update(ctx, "add", q.ticket)
		tickets, _ = q.tickets(ctx) // simultaneous arrivals must not all believe that they are first
	}
	position, _ := slices.BinarySearch(tickets, q.ticket)
	return tickets[:position]
}

func (q *lockQueue) tickets(ctx context.Context) (sorted []string, isRead bool) {
	if q.isRefused {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	found, err := q.entry.Get(ctx, "ORSet")
	q.isRefused = isLockRefusal(err)
	if found == nil {
		return nil, err == nil
	}
	elements, _ := found.Value.([]any)
	for _, element := range elements {
		if ticket, isText := element.(string); isText && ticketPattern.MatchString(ticket) {
			sorted = append(sorted, ticket)
		}
	}
	slices.Sort(sorted)
	return sorted, true
}

func (q *lockQueue) update(ctx context.Context, operation string, tickets ...string) {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	var operations []Operation
	for _, ticket := range tickets {
		operations = append(operations, Op(operation, ticket))
	}
	_, err := q.entry.Update(ctx, "ORSet", operations, For(queueTTL))
	q.isRefused = isLockRefusal(err)
}

func (q *lockQueue) isFree(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	found, err := q.lock.Get(ctx, "LWWRegister")
	if err != nil {
		return isLockRefusal(err) // the attempt to acquire the lock then reports the error
	}
	return found == nil
}

func (q *lockQueue) ensureWatch() {
	if q.stopWatch != nil {
		return
	}
	ctx, stop := context.WithCancel(q.lock.mesh.life)
	q.stopWatch = stop
	request := &wire.WatchStateRequest{
		System: q.lock.system, Selection: &wire.WatchStateRequest_Key{Key: q.lock.key}, Type: "LWWRegister", IntervalMs: proto.Uint32(0),
	}
	go func() { _ = follow(ctx, q.lock.mesh, "crdtmesh.v1.State/Watch", request, q.reportReleases) }()
}

func (q *lockQueue) endWatch() {
	if q.stopWatch != nil {
		q.stopWatch()
		q.stopWatch = nil
	}
}

func (q *lockQueue) reportReleases(message *wire.WatchStateResponse) bool {
	for _, change := range message.GetChanges() {
		if change.GetKind() == wire.StateChange_DELETED || change.GetKind() == wire.StateChange_ABSENT {
			select {
			case q.released <- struct{}{}:
			default:
			}
		}
	}
	return true
}

func (q *lockQueue) pause(ctx context.Context, duration time.Duration) {
	select {
	case <-q.released:
	case <-time.After(duration):
	case <-ctx.Done():
	}
}
