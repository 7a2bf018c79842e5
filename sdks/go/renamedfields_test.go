package crdtmesh

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestRenamedFieldIsRefusedAtAnyDepth(t *testing.T) {
	type payment struct {
		Amount int    `json:"amount"`
		Note   string `json:"note,omitzero"`
	}
	type bill struct {
		Payments map[string][]*payment `json:"payments"`
	}
	for name, read := range map[string]func(object) error{
		"alone":  func(stored object) error { _, err := As[payment](stored); return err },
		"listed": func(stored object) error { _, err := As[[]payment]([]any{stored}); return err },
		"nested": func(stored object) error {
			_, err := As[bill](object{"payments": object{"ann": []any{stored}}})
			return err
		},
	} {
		if err := read(object{"euros": int64(12)}); err == nil || !strings.Contains(err.Error(), `undeclared "euros"`) {
			t.Errorf("%s: expected a refusal that names euros, got %v", name, err)
		}
		for _, stored := range []object{{}, {"amount": int64(12), "tip": int64(1)}, {"AMOUNT": int64(12)}} {
			if err := read(stored); err != nil {
				t.Errorf("%s: %v is refused: %v", name, stored, err)
			}
		}
	}
}

func TestNumberIsStoredWithItsDigitsOrRefused(t *testing.T) {
	type total struct{ Sum json.Number }
	for text, isKept := range map[json.Number]bool{"2.10": true, "1e3": true, "7": true, "12345678901234567.89": false, "1e-400": false} {
		if _, err := toData(total{text}, 0); isKept != (err == nil) {
			t.Errorf("%s: expected kept=%v, got %v", text, isKept, err)
		}
	}
}

func TestOmittedFieldOfARowKeepsItsQuotes(t *testing.T) {
	type quoted struct {
		ID    int   `json:"id"`
		Cents int64 `json:"cents,string,omitempty"`
	}
	format, _ := newRowFormat(reflect.TypeFor[quoted](), TableOptions{})
	fields, err := format.stored(quoted{ID: 1})
	if err != nil || fields["cents"].GetText() != "0" {
		t.Errorf(`expected "0", got %v, %v`, fields["cents"], err)
	}
}
