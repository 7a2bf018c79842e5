package main

import (
	"context"
	"errors"
	"time"

	"example.com/crdtmesh"
)

// nest makes nested calls, and returns their results.
func nest(ctx context.Context, _ *crdtmesh.None, calls [][3]any) ([]any, error) {
	turn, results := crdtmesh.TurnOf(ctx), make([]any, len(calls))
	for i, call := range calls {
		if err := turn.Call(ctx, turn.Actor(call[0].(string)), call[1].(string), call[2], &results[i]); err != nil {
			return nil, err
		}
	}
	return results, nil
}

func flaky(ctx context.Context, state *crdtmesh.None, calls [][3]any) ([]any, error) {
	results, err := nest(ctx, state, calls)
	if crdtmesh.TurnOf(ctx).Attempt() == 1 {
		return nil, errors.New("the first attempt fails")
	}
	return results, err
}

// insist makes named nested calls with a timeout in seconds each, and returns their results or outcomes.
func insist(ctx context.Context, _ *crdtmesh.None, calls [][4]any) ([]any, error) {
	turn, results := crdtmesh.TurnOf(ctx), make([]any, len(calls))
	for i, call := range calls {
		limited, cancel := context.WithTimeout(ctx, time.Duration(call[3].(float64)*float64(time.Second)))
		err := turn.Call(limited, turn.Actor(call[0].(string)), call[1].(string), call[2], &results[i], crdtmesh.WithOperationID("it"))
		cancel()
		if failure := new(crdtmesh.Error); errors.As(err, &failure) {
			results[i] = failure.Outcome
		}
	}
	return results, nil
}

func runner() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("runner", crdtmesh.Stateless).Handle("nest", nest).Handle("insist", insist)
	actor.Handle("flaky", flaky).Retry("flaky", crdtmesh.Retry{Attempts: 2, Backoff: time.Millisecond})
	actor.Handle("repeat", flaky).Retry("repeat", crdtmesh.Retry{Attempts: 2, Backoff: time.Millisecond}).RepeatCalls("repeat")
	return actor
}
