package crdtmesh

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestRowDeclaresItsNestedFields(t *testing.T) {
	type address struct {
		Street string    `json:"street"`
		Unit   string    `json:"unit,omitempty"`
		Since  time.Time `json:"since"`
		Next   *address  `json:"next"`
	}
	type line struct {
		Count int `json:"count"`
	}
	type customer struct {
		ID    string            `json:"id"`
		Home  *address          `json:"home"`
		Lines map[string][]line `json:"lines"`
	}
	options := TableOptions{StoredAs: map[string]string{"home": "address"}, Dropped: []string{"address.gate"}}
	rows, err := newRowFormat(reflect.TypeFor[customer](), options)
	if err != nil {
		t.Fatal(err)
	}
	expected := "[address address.gate id lines address/street address/unit/ address/since address/next lines/*/count address/gate/]"
	if got := strings.ReplaceAll(fmt.Sprint(fromData(rows.known)), separator, "/"); got != expected {
		t.Errorf("expected %s, got %s", expected, got)
	}
}
