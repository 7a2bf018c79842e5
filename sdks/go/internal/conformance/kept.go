package main

import (
	"context"
	"time"

	"example.com/crdtmesh"
)

type order struct {
	Number string `json:"number"`
	Item   string `json:"item"`
}

func clerk() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("clerk", crdtmesh.Own[lines])
	actor.Handle("order", func(ctx context.Context, _ *crdtmesh.Opaque[lines], made order) error {
		crdtmesh.TurnOf(ctx).Broadcast("deliveries", made.Item, crdtmesh.KeepForAnswers("told"), crdtmesh.WithMessageID(made.Number))
		return nil
	})
	actor.Handle("deliver", func(_ context.Context, s *crdtmesh.Opaque[lines], item string) (string, error) {
		s.Value.Lines = append(s.Value.Lines, item)
		return "took " + item, nil
	})
	actor.Handle("told", func(ctx context.Context, s *crdtmesh.Opaque[lines], answer string) error {
		s.Value.Lines = append(s.Value.Lines, crdtmesh.TurnOf(ctx).MessageID()+": "+answer)
		return nil
	})
	actor.Handle("film", func(ctx context.Context, _ *crdtmesh.Opaque[lines], name string) (string, error) {
		turn := crdtmesh.TurnOf(ctx)
		return turn.Submit(turn.Actor("plain"), "work", name, crdtmesh.WithJobID("film-"+name)), nil
	})
	actor.Handle("read", func(_ context.Context, s *crdtmesh.Opaque[lines]) ([]string, error) { return s.Value.Lines, nil })
	return actor.ListenInOrder("deliveries", "deliver")
}

func bell() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("bell", crdtmesh.EWFlag)
	actor.Handle("ring", func(_ context.Context, s *crdtmesh.Flag) error {
		if !s.Value() {
			s.Enable()
		}
		return nil
	})
	return actor.Cron("* * * * * *", "", "ring")
}

// kept runs a command on the durable calls of an action.
func (p *program) kept(ctx context.Context, asked command) (any, error) {
	actor := p.mesh.Actor(system, asked.Actor)
	if asked.Do == "schedule" {
		due, err := crdtmesh.Schedule(ctx, actor, asked.Action, asked.Argument, asked.Cron, asked.Zone)
		return due.After(time.Now()), err
	}
	calls, err := p.mesh.KeptCalls(ctx)
	ids, found := []string{}, [][]string{}
	for _, call := range calls {
		if call.Actor == actor && call.Action == asked.Action {
			ids, found = append(ids, call.ID), append(found, []string{call.Kind, call.Phase})
		}
	}
	if err != nil || asked.Do == "kept" {
		return found, err
	}
	if asked.Do == "retry" {
		return p.mesh.RetryCalls(ctx, ids...)
	}
	return p.mesh.DropCalls(ctx, ids...)
}
