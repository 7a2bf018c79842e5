package crdtmesh

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/types/known/anypb"

	"example.com/crdtmesh/internal/wire"
)

type cartLine struct {
	Item  string `json:"item"`
	Count int    `json:"count"`
}

type oldCart struct {
	Lines []cartLine       `json:"lines,omitempty"`
	Saved map[int]cartLine `json:"saved,omitempty"`
}

// runTurn loads a state, changes it, and returns what the host would store.
func runTurn[T any](typeURL, stored string, change func(*T), upcasters ...Upcaster) (string, error) {
	state := Own[T]()
	state.addUpcasters(upcasters)
	state.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: typeURL, Value: wrap([]byte(stored))}})
	if err := state.begin(); err != nil {
		return "", err
	}
	change(&state.Value)
	left, err := state.left()
	text, _ := unwrap(left.GetState().GetValue())
	return string(text), err
}

func TestUnknownFieldsFollowTheirStructOrTheTurnIsRefused(t *testing.T) {
	const milk, tea = `{"item":"milk","count":1,"note":"oat"}`, `{"item":"tea","count":2,"note":9007199254740993}`
	const refused = ""
	for name, each := range map[string]struct {
		change   func(*oldCart)
		expected string
	}{
		"edit":    {func(c *oldCart) { c.Lines[0].Count = 2 }, `{"lines":[{"item":"milk","count":2,"note":"oat"},` + tea + `],"gift":true}`},
		"reverse": {func(c *oldCart) { slices.Reverse(c.Lines) }, `{"lines":[` + tea + `,` + milk + `],"gift":true}`},
		"slide":   {func(c *oldCart) { c.Lines = append(c.Lines[1:], cartLine{"jam", 5}) }, `{"lines":[` + tea + `,{"item":"jam","count":5}],"gift":true}`},
		"move":    {func(c *oldCart) { *c = oldCart{Saved: map[int]cartLine{7: c.Lines[1]}} }, `{"saved":{"7":` + tea + `},"gift":true}`},
		"reset":   {func(c *oldCart) { *c = oldCart{} }, `{"gift":true}`},
		"replace": {func(c *oldCart) { c.Lines[0] = cartLine{"jam", 5} }, refused},
		"rename":  {func(c *oldCart) { c.Lines[0].Item = "whey"; slices.Reverse(c.Lines) }, refused},
	} {
		found, err := runTurn(jsonType, `{"gift": true, "LINES": [`+milk+`, `+tea+`]}`, each.change)
		if each.expected != found || (each.expected == refused) != errors.As(err, &unreadable{}) {
			t.Errorf("%s: expected %s, got %s, %v", name, each.expected, found, err)
		}
	}
}

func TestReplacementDoesNotInheritUnknownFields(t *testing.T) {
	type till struct {
		Value   cartLine
		Pointer *cartLine
	}
	const tea = `{"item":"tea","count":1,"note":"green"}`
	const stored = `{"Value":` + tea + `,"Pointer":` + tea + `}`
	for name, each := range map[string]struct {
		change    func(*till)
		isRefused bool
	}{
		"edit a value":      {func(s *till) { s.Value.Item = "chai" }, false},
		"replace a value":   {func(s *till) { s.Value = cartLine{"jam", 5} }, true},
		"edit a pointee":    {func(s *till) { s.Pointer.Item, s.Pointer.Count = "chai", 5 }, false},
		"replace a pointer": {func(s *till) { s.Pointer = &cartLine{"jam", 1} }, true},
	} {
		found, err := runTurn(jsonType, stored, each.change)
		if each.isRefused != errors.As(err, &unreadable{}) || !each.isRefused && strings.Count(found, "green") != 2 {
			t.Errorf("%s: got %s, %v", name, found, err)
		}
		if _, err := runTurn(jsonType, strings.ReplaceAll(stored, "green", ""), each.change); err != nil {
			t.Errorf("%s with empty unknown fields: %v", name, err)
		}
	}
}

func TestReplacementThatSharesOnlyItsFirstStringIsRefusedAndAGuessWarnsOnce(t *testing.T) {
	type payment struct {
		Currency, Method string
		Cents, Receipt   int
	}
	type till struct{ Last payment }
	const stored = `{"Last":{"Currency":"EUR","Method":"card","Cents":100,"Receipt":1,"Refunded":true}}`
	guessedTypes.Delete(reflect.TypeFor[payment]()) // the warning is once for each process
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	_, err := runTurn(jsonType, stored, func(s *till) { s.Last = payment{"EUR", "cash", 9, 2} })
	if !strings.Contains(fmt.Sprint(err), "actors migrate --drop") {
		t.Errorf("expected a refusal, got %v", err)
	}
	for _, before := range []string{stored, strings.Replace(stored, "card", "", 1)} {
		found, err := runTurn(jsonType, before, func(s *till) { s.Last.Cents, s.Last.Receipt = 9, 2 })
		if !strings.Contains(found, "Refunded") {
			t.Errorf("an edit of two fields: got %s, %v", found, err)
		}
	}
	if strings.Count(logged.String(), "give it an id field") != 1 {
		t.Errorf("expected one warning, got %q", logged.String())
	}
}

func TestStateWithNestedVersionsIsRefused(t *testing.T) {
	_, err := runTurn("v0.state.crdtmesh/Line:1:lines/spawn.JSONType", `{}`, func(*oldCart) {})
	if !strings.Contains(fmt.Sprint(err), "a Python release") {
		t.Errorf("expected a refusal, got %v", err)
	}
}

func TestStateIsUpcastOnceAndRefusedByTheEarlierRelease(t *testing.T) {
	rename := func(stored map[string]any) error {
		stored["item"] = stored["article"].(string)
		delete(stored, "article")
		return nil
	}
	add := func(line *cartLine) { line.Count++ }
	for version, stored := range []string{`{"article":"tea"}`, `{"item":"tea"}`} {
		if found, err := runTurn(stateTypeURL(version), stored, add, rename); found != `{"item":"tea","count":1}` {
			t.Errorf("version %d: got %s, %v", version, found, err)
		}
	}
	if _, err := runTurn(stateTypeURL(1), `{}`, add); !strings.Contains(fmt.Sprint(err), "a later release") {
		t.Errorf("expected a refusal, got %v", err)
	}
	if _, err := runTurn(jsonType, `{}`, add, rename); !strings.Contains(fmt.Sprint(err), "the upcaster failed: panic") {
		t.Errorf("expected the upcaster's panic, got %v", err)
	}
}

func TestStateThatJSONWouldChangeIsRefused(t *testing.T) {
	type lossy struct {
		Text   string
		Reason error
		hidden int
	}
	for expected, value := range map[string]lossy{
		"not UTF-8": {Text: "\xff"}, "type error": {Reason: errors.New("")}, "hidden": {hidden: 1},
	} {
		if _, err := runTurn(jsonType, `{}`, func(state *lossy) { *state = value }); !strings.Contains(fmt.Sprint(err), expected) {
			t.Errorf("expected an error with %q, got %v", expected, err)
		}
	}
}

func TestUnexportedFieldIsAcceptedIfItIsTaggedOrHoldsNoData(t *testing.T) {
	type cached struct {
		Count int
		total int `json:"-"`
		index map[string]int
		lock  *sync.Mutex
	}
	fill := func(state *cached) { *state = cached{Count: 1, total: 1, index: map[string]int{}, lock: &sync.Mutex{}} }
	if found, err := runTurn(jsonType, `{}`, fill); found != `{"Count":1}` {
		t.Errorf("got %s, %v", found, err)
	}
}

func TestNilCollectionsAreEmptyInJSONAndNilAgainInGo(t *testing.T) {
	type order struct {
		Nil, Empty []string
		Labels     map[string]string
		Next       *order
	}
	sent, received := order{Empty: []string{}}, order{}
	typeURL, payload, _ := encodePayload(sent)
	if text, _ := unwrap(payload); string(text) != `{"Nil":[],"Empty":[],"Labels":{},"Next":null}` {
		t.Errorf("got %s", text)
	}
	if err := decodePayload(typeURL, payload, &received); err != nil || !reflect.DeepEqual(sent, received) {
		t.Errorf("got %#v, %v", received, err)
	}
}

func FuzzJSONTreeSpansValidText(f *testing.F) {
	f.Add([]byte(` {"a\"" : [1e3, {"b": "]\\"}, [ ]], "c": null} `), []byte{3})
	f.Fuzz(func(t *testing.T, text, offsets []byte) {
		withNils(text, offsets)
		if json.Valid(text) && string(parseJSON(text, 0).text) != strings.TrimSpace(string(text)) {
			t.Errorf("got %s", parseJSON(text, 0).text)
		}
	})
}

func TestMigrationDropsOnlyTheNamedUnknownFields(t *testing.T) {
	const stored = `{"lines":[{"item":"tea","count":1,"note":"x","gift":true}],"note":"y"}`
	for _, isDryRun := range []bool{true, false} {
		state := Own[oldCart]()
		state.loadOpaque(&wire.ActorState{State: &anypb.Any{TypeUrl: jsonType, Value: wrap([]byte(stored))}})
		if err := state.begin(); err != nil {
			t.Fatal(err)
		}
		result, err := state.migrate(migration{Drop: []string{"lines[0].note", "count"}, DryRun: isDryRun})
		if err != nil || !result.Changed || !slices.Equal(result.Dropped, []string{"lines.note"}) {
			t.Fatalf("got %+v, %v", result, err)
		}
		left, _ := state.left()
		text, _ := unwrap(left.GetState().GetValue())
		expected := `{"lines":[{"item":"tea","count":1,"gift":true}],"note":"y"}`
		if isDryRun {
			expected = ""
		}
		if string(text) != expected {
			t.Errorf("dry run %v: stored %s", isDryRun, text)
		}
	}
}

func TestValueThatAnUpcasterGeneratesIsStoredByATurnThatOnlyReads(t *testing.T) {
	next := 0
	generate := func(stored map[string]any) error { next++; stored["count"] = next; return nil }
	if text, err := runTurn(jsonType, `{"item":"tea"}`, func(*cartLine) {}, generate); text != `{"item":"tea","count":1}` {
		t.Errorf("stored %q, %v", text, err)
	}
}
