package crdtmesh

import (
	"maps"
	"reflect"
	"testing"
	"time"

	"example.com/crdtmesh/internal/wire"
)

type declaredSale struct {
	ID     string                `json:"id"`
	Amount string                `json:"amount"`
	Zip    string                `json:"zip"`
	Cents  int64                 `json:"cents,string"`
	Paid   []time.Time           `json:"paid"`
	Due    map[string]*time.Time `json:"due"`
}

func declaredSaleFields(t *testing.T, sale declaredSale) (rowDeclarations, map[string]*wire.Data) {
	t.Helper()
	rows, err := newRowFormat(reflect.TypeFor[declaredSale](), TableOptions{StoredAs: map[string]string{"amount": "price"}})
	if err != nil {
		t.Fatal(err)
	}
	declarations, err := newRowDeclarations(rows, map[string]FieldFormat{"amount": DecimalFormat})
	if err != nil {
		t.Fatal(err)
	}
	fields, err := rows.stored(sale)
	if err != nil {
		t.Fatal(err)
	}
	return declarations, fields
}

func TestRowDeclaresItsDecimalsAndTimesOnceForEachConnection(t *testing.T) {
	now := time.Now()
	declarations, fields := declaredSaleFields(t, declaredSale{ID: "7", Zip: "10115", Paid: []time.Time{now}, Due: map[string]*time.Time{"a": &now}})
	mesh := &Mesh{connected: make(chan struct{})}
	mesh.setNode(&connection{}, nil)
	missing := func() *wire.TableFormats {
		return mesh.declaredFormats().missing("inn", "sales", declarations.of(fields))
	}

	expected := map[string]string{
		"price": `{"format":"decimal"}`,
		"cents": `{"format":"decimal"}`,
		"paid":  `{"items":{"format":"date-time"}}`,
		"due":   `{"additionalProperties":{"format":"date-time"}}`,
	}
	if found := missing().GetFields(); !maps.Equal(expected, found) {
		t.Errorf("expected %v, got %v", expected, found)
	}
	mesh.declaredFormats().record("inn", missing())
	if found := missing(); found != nil {
		t.Errorf("expected no second declaration, got %v", found)
	}
	mesh.setNode(nil, nil)
	if found := missing().GetFields(); !maps.Equal(expected, found) {
		t.Errorf("expected %v after a reconnect, got %v", expected, found)
	}
}

func TestFormatsNameNestedValuesByTheirPaths(t *testing.T) {
	type tab struct {
		ID   string `json:"id"`
		Bill any    `json:"bill"`
	}
	rows, _ := newRowFormat(reflect.TypeFor[tab](), TableOptions{})
	declarations, err := newRowDeclarations(rows, map[string]FieldFormat{"bill.tips[]": DecimalFormat, "bill.due.*": TimeFormat})
	if err != nil {
		t.Fatal(err)
	}
	expected := `{"properties":{"due":{"additionalProperties":{"format":"date-time"}},"tips":{"items":{"format":"decimal"}}}}`
	if found := new(declaredFormats).missing("inn", "tabs", declarations.of()).GetFields()["bill"]; expected != found {
		t.Errorf("expected %v, got %v", expected, found)
	}
}
