package main

import (
	"context"
	"errors"
	"time"

	"example.com/crdtmesh"
)

// wish describes the effect that the actor `asker` should request.
type wish struct {
	Actor, Action    string
	Argument, Result any
	Delay            *float64
	Topic            string
	Message          any
	Keep             bool
}

func asker() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("asker", crdtmesh.Stateless)
	actor.Handle("effect", func(ctx context.Context, _ *crdtmesh.None, asked wish) (string, error) {
		turn, options := crdtmesh.TurnOf(ctx), []crdtmesh.CallOption{}
		if asked.Delay != nil {
			options = append(options, crdtmesh.After(time.Duration(*asked.Delay*float64(time.Second))))
		}
		turn.Effect(turn.Actor(asked.Actor), asked.Action, asked.Argument, options...)
		return "asked", nil
	})
	actor.Handle("spoil", func(ctx context.Context, _ *crdtmesh.None, asked wish) error {
		turn := crdtmesh.TurnOf(ctx)
		turn.Effect(turn.Actor(asked.Actor), asked.Action, asked.Argument)
		return errors.New("spoiled")
	})
	actor.Handle("broadcast", func(ctx context.Context, _ *crdtmesh.None, asked wish) error {
		options := []crdtmesh.BroadcastOption{}
		if asked.Keep {
			options = append(options, crdtmesh.Keep())
		}
		crdtmesh.TurnOf(ctx).Broadcast(asked.Topic, asked.Message, options...)
		return nil
	})
	actor.Handle("pipe", func(ctx context.Context, _ *crdtmesh.None, asked wish) (any, error) {
		turn := crdtmesh.TurnOf(ctx)
		turn.Pipe(turn.Actor(asked.Actor), asked.Action)
		return asked.Result, nil
	})
	actor.Handle("forward", func(ctx context.Context, _ *crdtmesh.None, asked wish) error {
		turn := crdtmesh.TurnOf(ctx)
		turn.Forward(turn.Actor(asked.Actor), asked.Action)
		return nil
	})
	actor.Handle("ask", func(ctx context.Context, _ *crdtmesh.None, asked wish) (any, error) {
		return crdtmesh.Call[any](ctx, crdtmesh.TurnOf(ctx).Actor(asked.Actor), asked.Action, asked.Argument)
	})
	actor.Handle("who", func(ctx context.Context, _ *crdtmesh.None, argument any) (any, error) {
		found := map[string]any{"caller": nil, "note": nil, "argument": argument}
		if caller, isActor := crdtmesh.TurnOf(ctx).Caller(); isActor {
			found["caller"] = caller.String()
		}
		if note, isThere := crdtmesh.TurnOf(ctx).Metadata()["note"]; isThere {
			found["note"] = note
		}
		return found, nil
	})
	return actor
}

func heard() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("heard", crdtmesh.ORSet[string])
	actor.Handle("hear", func(_ context.Context, s *crdtmesh.Set[string], message string) error {
		s.Add(message)
		return nil
	})
	return actor.Listen("news", "hear")
}

func ticking() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("ticking", crdtmesh.EWFlag)
	actor.Handle("tick", func(_ context.Context, s *crdtmesh.Flag) error {
		if !s.Value() {
			s.Enable()
		}
		return nil
	})
	return actor.Every(500*time.Millisecond, "tick")
}
