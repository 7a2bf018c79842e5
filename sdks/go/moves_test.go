package crdtmesh

import "testing"

func TestMoveIsDetectedOnlyForARecordWithUnknownFields(t *testing.T) {
	type guest struct{ Name string }
	type seats = Map[guest]
	for name, each := range map[string]struct {
		change  func(m *seats, a, b guest)
		isMoved bool
	}{
		"renamed":          {func(m *seats, a, _ guest) { m.Remove("a"); m.Put("c", a) }, true},
		"swapped":          {func(m *seats, a, b guest) { m.Put("a", b); m.Put("b", a) }, true},
		"put back":         {func(m *seats, a, _ guest) { m.Put("a", a) }, false},
		"no unknown field": {func(m *seats, _, b guest) { m.Remove("b"); m.Put("c", b) }, false},
	} {
		state := LWWMap[guest]()
		_ = state.load(mustHold(object{"a": object{"Name": "Ada", "note": "vegan"}, "b": object{"Name": "Bob"}}))
		a, _ := state.Get("a")
		b, _ := state.Get("b")
		each.change(state, a, b)
		if found := state.hasMovedUnknown(); found != each.isMoved {
			t.Errorf("%s: expected %v, got %v", name, each.isMoved, found)
		}
	}
}

func TestMoveTakesUnknownFieldsAlong(t *testing.T) {
	type guest struct{ Name string }
	for _, target := range []string{"a", "b", "c"} {
		state := LWWMap[guest]()
		_ = state.load(mustHold(object{"a": object{"Name": "Ada", "note": "vegan"}, "b": object{"Name": "Bob", "note": ""}}))
		state.Get("b")
		ada, _ := state.Get("a")
		if state.Move("absent", target) || !state.Move("a", target) {
			t.Error("expected only a present key to move")
		}
		state.Put(target, ada)
		if found := fromData(state.now[target]).(object); found["note"] != "vegan" {
			t.Errorf("%s: expected Ada's note, got %v", target, found)
		}
		if _, isLeft := state.now["a"]; isLeft != (target == "a") {
			t.Errorf("%s: expected one key for Ada", target)
		}
		if state.hasMovedUnknown() {
			t.Errorf("%s: expected no warning", target)
		}
	}
}
