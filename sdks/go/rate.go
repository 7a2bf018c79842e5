package crdtmesh

import (
	"fmt"
	"regexp"
	"time"
)

const ratesTag = "crdtmesh.rates"

var rateFormat = regexp.MustCompile(`^ *[1-9][0-9]{0,8} */ *([1-9][0-9]{0,2})? *(s|m|h|d|(sec|second|min|minute|hour|day)s?) *$`)

// Rate limits how often the jobs of an action start in the whole cluster, retries included: "5/s", "100/m", "1000/h",
// "20/d" or "1/10s". Starts are spread evenly. In a partition each side may use the whole rate. Calls and messages are
// not limited, so an actor with a state cannot have a rate.
func (a *ActorType[S]) Rate(action, rate string) *ActorType[S] {
	if !rateFormat.MatchString(rate) {
		a.refuse(`actor %s, action %s: expected a rate such as "5/s", "100/m", "1000/h" or "1/10s", got %q`, a.name, action, rate)
	}
	state := State(a.newState())
	if _, isOpaque := state.(opaqueState); isOpaque || state.typeName() != "" {
		a.refuse("actor %s: the rate of %s cannot apply, because it limits only jobs, and an actor with a state "+
			"runs none; move the action to a stateless actor, and submit it as a job", a.name, action)
	}
	if a.rates == nil {
		a.rates = map[string]string{}
	}
	a.rates[action] = rate
	return a
}

// RetryAfter returns the error with which the handler of a job, a durable call or a durable message asks to run again
// after a delay, of at least 0.1 s. The retry uses no attempt, and needs no [Retry] policy. If the delays of a task would
// add up to more than a day, it becomes a dead letter instead. A caller that waits for the result gets a refusal.
func RetryAfter(delay time.Duration) error {
	delay = max(delay, 0)
	message := fmt.Sprintf("the handler asked for a retry after %g s", delay.Seconds())
	return Refuse("crdtmesh.retry_after", message, map[string]any{"delay_ms": delay.Milliseconds()})
}
