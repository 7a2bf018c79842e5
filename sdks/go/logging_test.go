package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"testing/synctest"
)

// capturedLog returns what the default logger writes during a test.
func capturedLog(t *testing.T) *strings.Builder {
	var logged strings.Builder
	warned.Clear()
	log.SetOutput(&logged)
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	return &logged
}

func TestErrorOfAHandlerIsLoggedWithTheFieldsOfItsCall(t *testing.T) {
	logged, cart, trace := capturedLog(t), newTestCart(), strings.Repeat("a", 32)
	cart.OnCall = func(TestCall) (any, error) { return nil, errors.New("broken") }
	_, _ = cart.Call(t.Context(), "put", "secret", WithOperationID("o"), WithJobID("j"), WithMetadata("traceparent", "00-"+trace+"-1-01"))
	_, fields, _ := strings.Cut(logged.String(), "ERROR crdtmesh: a turn failed ")
	expectEqual(t, "system=shop actor=cart instance=test action=put attempt=1 operation_id=o job_id=j trace_id="+trace+" error=broken\n", fields)
}

func TestFrequentErrorIsLoggedOnceAndHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged, count := capturedLog(t), 0
		others := map[int]error{50: errors.New("rare"), 60: Refuse("refused", "", nil)}
		answersOf(t, NewActor("work", Stateless).Handle("do", func(context.Context, *None) error {
			count++
			return cmp.Or(others[count], errors.New("frequent"))
		}), 100)
		for message, expected := range map[string]int{"frequent": 1, "rare": 1, "refused": 0} {
			expectEqual(t, expected, strings.Count(logged.String(), message))
		}
	})
}
