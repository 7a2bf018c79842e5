package crdtmesh

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

func TestSpellingSurvivesEachTurnAndAnUnstoredFieldDoesNot(t *testing.T) {
	type till struct {
		Cents int
		Turns int `json:"-"`
	}
	state := Own[till]()
	state.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: jsonType, Value: wrap([]byte(`{"cents":1}`))}})
	for _, cents := range []int{2, 0, 4} {
		if err := state.begin(); err != nil {
			t.Fatal(err)
		}
		state.Value.Cents += cents
		state.Value.Turns++
		if left, err := state.left(); err != nil || (left == nil) != (cents == 0) {
			t.Fatalf("adding %d stored %v, %v", cents, left, err)
		}
		state.commit()
	}
	if state.Value.Turns != 1 || string(state.text) != `{"cents":7}` {
		t.Errorf("expected 1 turn and 7 cents, got %d and %s", state.Value.Turns, state.text)
	}
}

func TestSpellingOfAnUpcasterIsNotStored(t *testing.T) {
	type till struct{ Cents, Tips int }
	addTips := func(stored map[string]any) error { stored["tips"] = 5; return nil }
	found, err := runTurn(jsonType, `{"cents":1}`, func(each *till) { each.Cents++ }, addTips)
	if expected := `{"cents":2,"Tips":5}`; expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

func TestEditKeepsUnknownFieldsAfterAnUpcasterHasGeneratedAValue(t *testing.T) {
	type till struct{ Cents, Serial int }
	serial := 0
	addSerial := func(stored map[string]any) error { serial++; stored["Serial"] = serial; return nil }
	found, err := runTurn(jsonType, `{"Cents":1,"note":"a"}`, func(each *till) { each.Cents++ }, addSerial)
	if !strings.Contains(found, `"note":"a"`) {
		t.Errorf("expected the note, got %s, %v", found, err)
	}
}

func TestUnknownFieldsSurviveBuiltInReadsBeforeAnEdit(t *testing.T) {
	const stored = `{"lines":[{"item":"tea","count":1,"note":"hot"}],"gift":true}`
	state := Own[oldCart]()
	state.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: jsonType, Value: wrap([]byte(stored))}})
	turn := func(handle func()) {
		if err := state.begin(); err != nil {
			t.Fatal(err)
		}
		handle()
		if _, err := state.left(); err != nil {
			t.Fatal(err)
		}
		state.commit()
	}
	for range 2 {
		turn(func() {
			if found, err := state.whole(); stored != string(found) {
				t.Errorf("expected to read %s, got %s, %v", stored, found, err)
			}
		})
	}
	turn(func() { state.Value.Lines[0].Count++ })
	if expected := strings.Replace(stored, "1", "2", 1); expected != string(state.text) {
		t.Errorf("expected %s, got %s", expected, state.text)
	}
}

func TestHandlerStateLacksUnknownFields(t *testing.T) {
	for stored, expected := range map[string][]byte{`{"Sku":"a"}`: nil, `{"sku":"a","note":"b"}`: wrap([]byte(`{"sku":"c"}`))} {
		state := Own[struct{ Sku string }]()
		state.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: jsonType, Value: wrap([]byte(stored))}})
		if err := state.begin(); err != nil {
			t.Fatal(err)
		}
		state.Value.Sku = "c"
		if _, err := state.left(); err != nil {
			t.Fatal(err)
		}
		if found := state.handlerState(); string(expected) != string(found) {
			t.Errorf("%s: expected %q, got %q", stored, expected, found)
		}
	}
}
