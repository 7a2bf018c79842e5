package crdtmesh

import (
	"fmt"
	"testing"
	"time"
)

func runUnsharedTurn[T any](t *testing.T, state *Opaque[T], handle func()) {
	t.Helper()
	state.warnIfShared()
	if err := state.begin(); err != nil {
		t.Fatal(err)
	}
	handle()
	if _, err := state.left(); err != nil {
		t.Fatal(err)
	}
	state.commit()
	state.unshare()
}

func TestEditDoesNotChangeAVariableThatAnEarlierTurnAssigned(t *testing.T) {
	type cart struct {
		Lines map[string][]*int
		Extra any
		At    time.Time
	}
	count, extra, tags := 0, []byte{0}, map[string]string{}
	state := Own[cart]()
	runUnsharedTurn(t, state, func() {
		state.Value = cart{map[string][]*int{"tea": {&count}}, extra, time.Unix(1, 0)}
		state.Tags = tags
	})
	runUnsharedTurn(t, state, func() {
		*state.Value.Lines["tea"][0]++
		state.Value.Extra.([]byte)[0]++
		state.Tags["owner"] = "ann"
	})
	if found := fmt.Sprint(count, extra, tags); found != "0 [0] map[]" {
		t.Errorf("expected unchanged variables, got %s", found)
	}
}

func TestStateWithAnIndexIsNotCopiedAndWarnsOfAnOutsideEdit(t *testing.T) {
	type cart struct {
		Counts []int
		Last   *int `json:"-"`
	}
	warned.Clear()
	before := warnedCount.Load()
	counts := []int{0}
	state := Own[cart]()
	runUnsharedTurn(t, state, func() { state.Value = cart{counts, &counts[0]} })
	for range 2 {
		runUnsharedTurn(t, state, func() { *state.Value.Last++ })
	}
	if string(state.text) != `{"Counts":[2]}` {
		t.Errorf("expected the count 2, got %s", state.text)
	}
	if warnedCount.Load() != before {
		t.Error("expected no warning of the actor's own edits")
	}
	counts[0]++
	runUnsharedTurn(t, state, func() {})
	if warnedCount.Load() != before+1 {
		t.Error("expected a warning")
	}
}
