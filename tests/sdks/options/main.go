// Tries each option of version 0.3.0, and prints its result or its error; see tests/sdks/node_versions.py.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	. "example.com/crdtmesh"
)

const system = "go"

var (
	ctx   = context.Background()
	mesh  *Mesh
	heard = make(chan string, 8)
)

func report(name string) func(any, error) {
	return func(result any, err error) {
		if failure, isFailure := err.(*Error); isFailure && failure.Reason != "" {
			result = failure.Reason
		} else if err != nil {
			result = err
		}
		fmt.Printf("%s: %v\n", name, result)
	}
}

func echo(_ context.Context, _ *None, text string) (string, error) { return text, nil }

func serveDesk() {
	desk := NewActor("desk", Stateless).Handle("echo", echo)
	onTurn := func(action string, run func(turn *Turn, text string)) {
		desk.Handle(action, func(ctx context.Context, _ *None, text string) error {
			run(TurnOf(ctx), text)
			return nil
		})
	}
	desk.Handle("refuse", func(context.Context, *None, string) error { return Refuse("closed", "", nil) })
	onTurn("start", func(turn *Turn, action string) {
		turn.Submit(turn.Actor("desk"), action, "ok", WithAnswers("ended"))
	})
	onTurn("ended", func(turn *Turn, result string) {
		if err := turn.JobError(); err != nil {
			result = err.(*Error).Reason
		}
		heard <- result
	})
	onTurn("poke", func(turn *Turn, _ string) {
		turn.Effect(turn.Actor("nobody").Of("order"), "echo", "", Existing())
	})
	onTurn("book", func(turn *Turn, _ string) {
		ledger := turn.ActorIn("office", "ledger")
		turn.Effect(ledger, "book", system+" effect")
		turn.Effect(ledger, "book", system+" outbox", After(0))
		turn.Effect(ledger, "book", "never", After(time.Hour), WithCallID(system))
	})
	onTurn("cancel", func(turn *Turn, _ string) { turn.CancelCallIn("office", system) })
	if _, err := mesh.Serve(ctx, system, desk, NewActor("order", Stateless).Template().Handle("echo", echo)); err != nil {
		panic(err)
	}
}

func callDesk(action, argument string) (string, error) {
	_, err := Call[any](ctx, mesh.Actor(system, "desk"), action, argument)
	return "ok", err
}

func outcomeOf(action string) (string, error) {
	if _, err := callDesk("start", action); err != nil {
		return "", err
	}
	return <-heard, nil
}

func serve(actor *ActorType[*None]) (string, error) {
	_, err := mesh.Serve(ctx, system, actor)
	return "ok", err
}

func tryOptions() {
	desk, nobody := mesh.Actor(system, "desk"), mesh.Actor(system, "nobody").Of("order")
	report("answers")(outcomeOf("echo"))
	report("answers with an error")(outcomeOf("refuse"))
	report("existing call")(Call[string](ctx, nobody, "echo", "ran", Existing()))
	report("existing send")("ok", Send(ctx, nobody, "echo", "", Existing(), After(time.Hour)))
	report("existing effect")(callDesk("poke", ""))
	report("stored send")("ok", Send(ctx, desk, "echo", "", StoredAt("majority")))
	_, err := Submit(ctx, desk, "echo", "", StoredAt("majority"))
	report("stored job")("ok", err)
	report("stored message")("ok", mesh.PublishStoredAt(ctx, system, "news", "ok", "majority"))
	for message, err := range ConsumeWithPrefetch[string](ctx, mesh, system, "news", "reader", 1) {
		report("reader's prefetch")(message.Value, err)
		break
	}
	report("host's prefetch")(serve(NewActor("mail", Stateless).Handle("echo", echo).Listen("mail", "echo").Prefetch(1)))
	report("was")(serve(NewActor("cart", Stateless).Handle("echo", echo).Was("basket")))
	for entry, err := range mesh.Entries(system, "stock/").List(ctx) {
		report("list")(entry.Name, err)
	}
	for event, err := range mesh.Entries(system, "stock/").Watch(ctx) {
		if err != nil || event.Name != "" {
			report("watch")(event.Name, err)
			break
		}
	}
}

func tryRemote() {
	ledger := mesh.Actor("office", "ledger")
	for range 2 {
		report("operation id")(Call[int](ctx, mesh.Actor("office", system).Of("tally"), "count", nil, WithOperationID("1")))
	}
	report("refusal")(Call[any](ctx, mesh.Actor("office", "desk"), "refuse", nil))
	report("existing call")(Call[int](ctx, mesh.Actor("office", "nobody").Of("tally"), "count", nil, Existing()))
	report("one-way")("ok", Send(ctx, ledger, "book", system+" one-way"))
	report("durable")("ok", Send(ctx, ledger, "book", system+" durable", StoredAt("majority")))
	report("effects")(callDesk("book", ""))
	report("cancel")(callDesk("cancel", ""))
}

func main() {
	var err error
	if mesh, err = Connect(ctx, At(os.Args[1])); err != nil {
		panic(err)
	}
	switch os.Args[2] {
	case "options":
		serveDesk()
		tryOptions()
	case "remote":
		serveDesk()
		tryRemote()
	case "lock":
		var token uint64
		err := mesh.Lock(ctx, system, "door", func(_ context.Context, given uint64) error {
			token = given
			return nil
		})
		report("token")(token, err)
	}
}
