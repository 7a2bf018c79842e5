package crdtmesh

import (
	"context"
	"strings"
	"testing"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// answersOf runs the action "do" of the actor "work" several times, and returns the answers before they are sent.
func answersOf(t *testing.T, actor Hosted, count int) *wire.HostBatch {
	defined, err := actor.definition("home")
	if err != nil {
		t.Fatal(err)
	}
	turns := newTurns(t.Context(), &Host{actors: map[string]*definition{"work": defined}}, nil)
	cell := newCell(turns, &wire.ActorId{System: "home", Name: "work"})
	for i := range count {
		running := &turnContext{life: t.Context(), self: (&Mesh{}).named(cell.id)}
		cell.run(&task{turn: uint64(i + 1), action: "do", context: running})
	}
	return turns.answers.take(nil)
}

// answerTo returns the answer to a turn of an actor with an opaque state.
func answerTo(t *testing.T, handle func(*Turn, *Opaque[int])) *wire.HostBatch {
	return answersOf(t, NewActor("work", Own[int]).Handle("do", func(ctx context.Context, state *Opaque[int]) error {
		handle(TurnOf(ctx), state)
		return nil
	}), 1)
}

func TestSubmitFailsTheTurnIfTheNodeWouldRefuseTheJob(t *testing.T) {
	const decade = 3_660 * 24 * time.Hour
	for i, step := range []struct {
		option   CallOption
		expected string
	}{
		{WithJobID(strings.Repeat("ä", 128)), ""},
		{WithJobID("order 7/😀"), ""},
		{WithResultFor(decade), ""},
		{WithPriority(-1_000_000), ""},
		{WithJobID(strings.Repeat("a", 129)), "128 printable"},
		{WithJobID("7\n"), "128 printable"},
		{WithJobID("7\u00a0"), "128 printable"},
		{WithResultFor(decade + time.Millisecond), "job-ttl"},
		{WithJobTimeout(decade + time.Millisecond), "job-timeout"},
		{WithPriority(1_000_001), "job-priority"},
	} {
		batch := answerTo(t, func(turn *Turn, _ *Opaque[int]) { turn.Submit(turn.Actor("render"), "encode", nil, step.option) })
		got := at(batch.Failures, 0).GetMessage()
		if (got == "") != (step.expected == "") || !strings.Contains(got, step.expected) {
			t.Errorf("case %d: expected %q, got %q", i, step.expected, got)
		}
	}
}

func TestSubmitReplacesAnEmptyJobIDByTheIDThatItReturns(t *testing.T) {
	id := ""
	batch := answerTo(t, func(turn *Turn, _ *Opaque[int]) { id = turn.Submit(turn.Actor("render"), "encode", nil, WithJobID("")) })
	if got := batch.Effects[0].Workflow.Effects[0].Request.Metadata[jobMetadata]; got != id || id == "" {
		t.Errorf("expected %q, got %q", id, got)
	}
}

// Such an answer would make its whole batch unencodable.
func TestTextThatIsNotUTF8FailsItsTurn(t *testing.T) {
	for name, handle := range map[string]func(*Turn, *Opaque[int]){
		"tag":   func(_ *Turn, state *Opaque[int]) { state.Tags["name"] = "caf\xe9" },
		"topic": func(turn *Turn, _ *Opaque[int]) { turn.Broadcast("caf\xe9", 1) },
		"message ID": func(turn *Turn, _ *Opaque[int]) {
			turn.Broadcast("sold", 1, KeepForAnswers("do"), WithMessageID("\xe9"))
		},
		"pipe":    func(turn *Turn, _ *Opaque[int]) { turn.Pipe(turn.Actor("caf\xe9"), "do") },
		"forward": func(turn *Turn, _ *Opaque[int]) { turn.Forward(turn.Actor("stock").Of("\xe9"), "do") },
	} {
		if got := at(answerTo(t, handle).Failures, 0).GetMessage(); !strings.Contains(got, "UTF-8") {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestQueuedAnswerDoesNotGetTheTagsOfALaterTurn(t *testing.T) {
	batch := answersOf(t, NewActor("work", Own[int]).Handle("do", func(_ context.Context, state *Opaque[int]) error {
		state.Tags["name"] += "a"
		if state.Value++; state.Value == 2 {
			return Refuse("no", "", nil)
		}
		return nil
	}), 2)
	if got := batch.Effects[0].State.Tags["name"]; got != "a" {
		t.Errorf("got %q", got)
	}
}
