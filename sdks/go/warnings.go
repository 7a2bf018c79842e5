package crdtmesh

import (
	"log/slog"
	"sync"
	"sync/atomic"
)

// warned has the warnings that were logged. There are a few for each declared action.
var (
	warned      sync.Map
	warnedCount atomic.Int32
)

// warningsMax is far above that number. It bounds the warnings that quote a name which a caller has chosen.
const warningsMax = 10_000

// warnOnce logs a warning, unless it is empty or was logged before.
func warnOnce(warning string) {
	if warning != "" && isFirst(warning) {
		slog.Warn("crdtmesh: " + warning)
	}
}

// isFirst records a warning, and reports whether it is new.
func isFirst(warning string) bool {
	if warnedCount.Load() >= warningsMax {
		return false
	}
	_, isRepeat := warned.LoadOrStore(warning, true)
	if !isRepeat {
		warnedCount.Add(1)
	}
	return !isRepeat
}
