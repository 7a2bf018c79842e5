package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"
)

// Logger returns the default [slog.Logger] with the fields that name this call: system, actor, action and attempt, and
// instance, operation_id, job_id and trace_id if it has them.
func (t *Turn) Logger() *slog.Logger {
	self := t.self.name
	fields := []any{"system", self.system, "actor", self.declared()}
	if self.parent != "" {
		fields = append(fields, "instance", self.name)
	}
	fields = append(fields, "action", t.action, "attempt", t.Attempt())
	for _, id := range []slog.Attr{
		slog.String("operation_id", t.OperationID()), slog.String("job_id", t.JobID()), slog.String("trace_id", t.traceID()),
	} {
		if id.Value.String() != "" {
			fields = append(fields, id)
		}
	}
	return slog.With(fields...)
}

// declared returns the name of the actor's definition, which for an instance is its template.
func (n actorName) declared() string { return cmp.Or(n.parent, n.name) }

// errNotStarted fails a turn that was cancelled or has expired in the queue.
var errNotStarted = errors.New("the caller stopped waiting before the turn started")

// Callers can make handlers fail at any rate. In each logPeriod, an action logs up to logMessagesMax different
// messages for each type of error, so that a frequent error does not hide a rare one.
const (
	logPeriod      = time.Second
	logMessagesMax = 8
)

type failureKind struct {
	actor, action string
	cause         reflect.Type
}

// failureLog logs the errors of handlers at a limited rate.
type failureLog struct {
	mutex  sync.Mutex
	since  time.Time
	logged map[failureKind][]string
}

// add logs an error, unless it only says that the turn was cancelled.
func (l *failureLog) add(turn *turnContext, err error) {
	if err == errNotStarted || err == errStreamLost || errors.Is(err, context.Canceled) && turn.hasEnded() {
		return
	}
	cause := err
	for errors.Unwrap(cause) != nil {
		cause = errors.Unwrap(cause)
	}
	if !l.admits(failureKind{turn.self.name.declared(), turn.action, reflect.TypeOf(cause)}, cause.Error()) {
		return
	}
	turn.Logger().Error("crdtmesh: a turn failed", "error", err)
}

func (l *failureLog) admits(kind failureKind, message string) bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if time.Since(l.since) >= logPeriod {
		l.since, l.logged = time.Now(), map[failureKind][]string{}
	}
	if len(l.logged[kind]) == logMessagesMax || slices.Contains(l.logged[kind], message) {
		return false
	}
	l.logged[kind] = append(l.logged[kind], message)
	return true
}
