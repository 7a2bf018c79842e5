package crdtmesh

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type object = map[string]any

// editRegister reads, changes and sets a stored value, and returns what the host would store.
func editRegister[T any](stored any, change func(*T)) any {
	state := LWWRegister[T]()
	_ = state.load(mustHold(stored))
	value := state.Value()
	change(&value)
	state.Set(value)
	return fromData(state.value)
}

func expectValue(t *testing.T, expected, found any) {
	t.Helper()
	if identity(mustHold(expected)) != identity(mustHold(found)) {
		t.Errorf("expected %s, got %s", identity(mustHold(expected)), identity(mustHold(found)))
	}
}

func TestStructIsStoredAsAMapThatKeepsFloatsAndBytes(t *testing.T) {
	type product struct {
		Cents int64   `json:"cents"`
		Kilos float64 `json:"kilos"`
		Image []byte
		Since time.Time
		Note  *string `json:",omitempty"`
		Tags  []string
	}
	tea := product{Cents: math.MaxInt64, Kilos: 3, Image: []byte{1}, Since: time.Unix(5, 0).UTC()}
	stored := mustHold(&tea)
	expectValue(t, object{"cents": math.MaxInt64, "kilos": 3.0, "Image": []byte{1}, "Since": "1970-01-01T00:00:05Z", "Tags": []any{}}, fromData(stored))
	tea.Tags = []string{}
	if found := mustRead[product](stored); !reflect.DeepEqual(tea, found) {
		t.Errorf("expected %v, got %v", tea, found)
	}
}

func TestEditedStructKeepsTheTypesOfUndeclaredAndUntypedFields(t *testing.T) {
	type order struct {
		Lines []*cartLine
		Notes object
	}
	notes := object{"count": 3, "kilos": 3.0, "image": []byte{1}}
	milk, tea := object{"item": "milk", "count": 1, "notes": notes}, object{"item": "tea", "count": 2}
	found := editRegister(object{"Lines": []any{milk, tea}, "Notes": notes, "tip": 2.0}, func(o *order) {
		o.Lines[0].Count = 5
		slices.Reverse(o.Lines)
	})
	milk["count"] = 5
	expectValue(t, object{"Lines": []any{tea, milk}, "Notes": notes, "tip": 2.0}, found)
}

func TestUndeclaredFieldsStayOnlyIfTheTurnHasReadTheirKey(t *testing.T) {
	type lines = Map[cartLine]
	for name, each := range map[string]struct {
		before func(*lines)
		isKept bool
	}{
		"get":          {func(m *lines) { m.Get("tea") }, true},
		"iteration":    {func(m *lines) { m.All()(func(string, cartLine) bool { return true }) }, true},
		"second put":   {func(m *lines) { m.Get("tea"); m.Put("tea", cartLine{}) }, true},
		"another key":  {func(m *lines) { m.Get("milk") }, false},
		"removal":      {func(m *lines) { m.Get("tea"); m.Remove("tea") }, false},
		"earlier turn": {func(m *lines) { m.Get("tea"); m.commit() }, false},
		"failed turn":  {func(m *lines) { m.Get("tea"); m.rollBack() }, false},
	} {
		state := LWWMap[cartLine]()
		_ = state.load(mustHold(object{"tea": object{"item": "tea", "count": 1, "note": "hot"}}))
		each.before(state)
		state.Put("tea", cartLine{"tea", 2})
		if stored := fromData(state.now["tea"]).(object); each.isKept != (stored["note"] == "hot") {
			t.Errorf("%s: got %v", name, stored)
		}
	}
}

func TestGoMapReplacesTheWholeValue(t *testing.T) {
	expectValue(t, object{"b": 2}, editRegister(object{"a": 1}, func(value *object) { *value = object{"b": 2} }))
}

func TestStructThatWouldLoseDataIsRefused(t *testing.T) {
	for expected, value := range map[string]any{
		"not exported": struct{ cents int }{1},
		"64 bits":      struct{ Cents uint64 }{math.MaxUint64},
		"NaN":          struct{ Kilos float64 }{math.NaN()},
		"not UTF-8":    cartLine{Item: "\xff"},
	} {
		if _, err := toData(value, 0); err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("expected an error with %q, got %v", expected, err)
		}
	}
}

func TestOnlyARegisterWriteHasTheOrderOfFields(t *testing.T) {
	value := map[string]any{"menu": struct{ Soup, Main int }{}}
	data, err := registerData(value)
	if order := data.GetMap().GetEntries()["menu"].GetMap().GetOrder(); len(order) != 2 || order[0] != "Soup" {
		t.Errorf("expected Soup and Main, got %v, %v", order, err)
	}
	if order := mustHold(value).GetMap().GetEntries()["menu"].GetMap().GetOrder(); order != nil {
		t.Errorf("expected no order, got %v", order)
	}
}
