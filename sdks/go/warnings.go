package crdtmesh

import (
	"log/slog"
	"sync"
)

// warningTrailer is the trailer in which a node warns about a request that has succeeded.
const warningTrailer = "crdtmesh-warning"

// warned has the warnings that were logged. A node has one for each remote system.
var warned sync.Map

// warnOnce logs a node's warning, unless it is empty or was logged before. The node repeats it with every response.
func warnOnce(warning string) {
	if warning == "" {
		return
	}
	if _, isRepeat := warned.LoadOrStore(warning, true); !isRepeat {
		slog.Warn("crdtmesh: " + warning)
	}
}
