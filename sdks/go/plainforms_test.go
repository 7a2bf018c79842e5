package crdtmesh

import (
	"encoding/json"
	"errors"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// colour is an enum whose lenient method reads anything else as its first value.
type colour int

var colourNames = []string{`"none"`, `"red"`, `"blue"`}

func (c colour) MarshalJSON() ([]byte, error) { return []byte(colourNames[c]), nil }

func (c *colour) UnmarshalJSON(text []byte) error {
	*c = colour(max(0, slices.Index(colourNames, string(text))))
	return nil
}

// euroCents are euros in JSON.
type euroCents int

func (c *euroCents) UnmarshalJSON(text []byte) error {
	var euros float64
	err := json.Unmarshal(text, &euros)
	*c = euroCents(euros * 100)
	return err
}

func expectRead[T any](t *testing.T, expected T, stored any) {
	t.Helper()
	if found, err := As[T](fromData(mustHold(stored))); err != nil || !reflect.DeepEqual(expected, found) {
		t.Errorf("expected %v, got %v, %v", expected, found, err)
	}
}

func expectReadBack[T any](t *testing.T, value T) {
	t.Helper()
	expectRead(t, value, value)
}

func TestTypesWithMethodsAreReadBackFromTheirPlainForm(t *testing.T) {
	expectValue(t, []any{2}, []colour{2})
	expectReadBack(t, colour(2))
	expectReadBack(t, net.IP{10, 0, 0, 1})
	expectReadBack(t, map[string][][1]colour{"a": {{1}, {2}}})
	expectReadBack(t, []json.RawMessage{[]byte(`{"a":1}`), []byte(`[1]`)})
	expectReadBack(t, struct{ Colours []colour }{[]colour{2}})
}

func TestOwnMethodReadsWhatOtherLanguagesStore(t *testing.T) {
	expectRead(t, []colour{2, 1, 0}, []any{"blue", 1, 7})
	expectRead(t, []euroCents{300, 250}, []any{3, 2.5})
	expectRead(t, json.RawMessage(`[1,2]`), []any{1, 2})
	if found, err := As[net.IP]([]any{int64(256)}); err == nil {
		t.Errorf("expected an error, got %v", found)
	}
}

// priceCents are read from euros, and written as text.
type priceCents int

func (priceCents) MarshalJSON() ([]byte, error) { return []byte(`"a price"`), nil }

func (c *priceCents) UnmarshalJSON(text []byte) error { return (*euroCents)(c).UnmarshalJSON(text) }

// ownCents and ownEuros declare that Go stores them.
type (
	ownCents priceCents
	ownEuros euroCents
)

func (ownCents) StoredPlain()                       {}
func (ownCents) MarshalJSON() ([]byte, error)       { return priceCents(0).MarshalJSON() }
func (c *ownCents) UnmarshalJSON(text []byte) error { return (*euroCents)(c).UnmarshalJSON(text) }
func (*ownEuros) StoredPlain()                      {}
func (c *ownEuros) UnmarshalJSON(text []byte) error { return (*euroCents)(c).UnmarshalJSON(text) }

func TestNumberWithTwoReadingsIsReadOnlyAsDeclared(t *testing.T) {
	expectRead(t, priceCents(450), 4.5)
	expectRead(t, struct{ priceCents }{1200}, 12)
	expectReadBack(t, []ownCents{12, 13})
	expectReadBack(t, ownEuros(12))
	if found, err := As[map[string][]priceCents](object{"tea": []any{int64(12)}}); !errors.As(err, &twoReadings{}) {
		t.Errorf("expected a refusal, got %v, %v", found, err)
	}
}

func TestActorWithAnUndeclaredReadingIsRefused(t *testing.T) {
	for i, actor := range []Hosted{
		NewActor("prices", LWWMap[priceCents]), NewActor("prices", ORSet[euroCents]),
		NewActor("prices", LWWRegister[map[string][]priceCents]),
	} {
		if _, err := actor.definition("shop"); err == nil || !strings.Contains(err.Error(), "Cents) StoredPlain()") {
			t.Errorf("case %d: expected an error that names the marker, got %v", i, err)
		}
	}
	for i, actor := range []Hosted{
		NewActor("prices", LWWMap[ownCents]), NewActor("prices", ORSet[ownEuros]), NewActor("prices", LWWMap[colour]),
		NewActor("prices", LWWMap[struct{ priceCents }]), NewActor("prices", LWWMap[*priceCents]),
		NewActor("prices", Own[priceCents]), NewActor("prices", ORSet[net.IP]), NewActor("prices", LWWMap[any]),
	} {
		if _, err := actor.definition("shop"); err != nil {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
