package crdtmesh

import (
	"context"
	"math/big"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

type SavedBase struct {
	Owner string `json:"owner"`
}

type savedHome struct {
	Street string `json:"street"`
	Doors  []int  `json:"doors"`
}

type savedCustomer struct {
	*SavedBase
	ID    string         `json:"id"`
	City  string         `json:"city"`
	Tags  []string       `json:"tags"`
	Marks map[string]int `json:"marks"`
	Note  *string        `json:"note"`
	Home  savedHome      `json:"home"`
	Homes []savedHome    `json:"homes"`
	Extra any            `json:"extra"`
	Debt  *big.Int       `json:"debt"`
	Seen  time.Time      `json:"seen"`
}

func newSavedCustomer(id string) savedCustomer {
	return savedCustomer{
		SavedBase: &SavedBase{}, ID: id, Tags: []string{"new"}, Marks: map[string]int{}, Note: new(""),
		Home: savedHome{id, []int{1}}, Homes: []savedHome{{Doors: []int{1}}}, Extra: map[string]any{}, Debt: big.NewInt(1),
		Seen: time.Now(),
	}
}

// savedTable returns a table, and a function that saves a row and returns the fields which the node has received.
func savedTable(t *testing.T) (Table[savedCustomer], func(row, was savedCustomer) []string) {
	node, written := newFakeNode(t), make(chan []string, 16)
	const method = "/crdtmesh.v1.State/UpdateMany"
	node.routes.Handle(method, connect.NewUnaryHandlerSimple(method, func(_ context.Context, request *wire.UpdateManyRequest) (*wire.UpdateManyResponse, error) {
		if operation := request.Updates[0].Mutations.Operations[0]; operation.Name == "update" {
			written <- sortedKeys(operation.Arguments[0].GetMap().GetEntries())
		}
		return &wire.UpdateManyResponse{}, nil
	}))
	table := TableOf[savedCustomer](node.mesh, "shop", "customers", TableOptions{})
	return table, func(row, was savedCustomer) []string {
		if err := table.Save(t.Context(), row, was); err != nil {
			t.Fatal(err)
		}
		if len(written) == 0 {
			return nil
		}
		return <-written
	}
}

func TestSaveWritesASharedValueOnlyIfItHasChanged(t *testing.T) {
	table, save := savedTable(t)
	for field, change := range map[string]func(*savedCustomer){
		"city":  func(c *savedCustomer) { c.City = "Graz" },
		"owner": func(c *savedCustomer) { c.Owner = "ann" },
		"tags":  func(c *savedCustomer) { c.Tags[0] = "old" },
		"marks": func(c *savedCustomer) { c.Marks["late"]++ },
		"note":  func(c *savedCustomer) { *c.Note = "call" },
		"home":  func(c *savedCustomer) { c.Home.Doors[0]++ },
		"homes": func(c *savedCustomer) { c.Homes = slices.Clone(c.Homes); c.Homes[0].Doors[0]++ },
		"extra": func(c *savedCustomer) { c.Extra.(map[string]any)["a"] = 1 },
		"debt":  func(c *savedCustomer) { c.Debt.SetInt64(2) },
	} {
		inserted := newSavedCustomer("c1")
		fields, _ := table.rows.stored(inserted)
		read, err := table.read(Entry{Type: rowType, Value: fromData(&wire.Data{Kind: &wire.Data_Map{Map: &wire.DataMap{Entries: fields}}})})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := table.Insert(t.Context(), inserted); err != nil {
			t.Fatal(err)
		}
		for _, was := range []savedCustomer{inserted, *read} {
			row := was
			change(&row)
			if found := save(row, was); !slices.Equal([]string{field}, found) {
				t.Errorf("expected only %s, got %v", field, found)
			}
			if found := save(row, row); found != nil {
				t.Errorf("expected no second write of %s, got %v", field, found)
			}
		}
	}
}

var savedDoors = []int{1}

func TestSaveWritesAValueOfSeveralRowsToEachOnceItHasChanged(t *testing.T) {
	table, save := savedTable(t)
	rows := []savedCustomer{newSavedCustomer("c1"), newSavedCustomer("c2")}
	rows[0].Home.Doors, rows[1].Home.Doors, rows[1].Marks = savedDoors, savedDoors, rows[0].Marks
	if _, err := table.InsertMany(t.Context(), rows); err != nil {
		t.Fatal(err)
	}
	for _, expected := range [][]string{nil, {"marks"}} {
		for _, row := range rows {
			if found := save(row, row); !slices.Equal(expected, found) {
				t.Errorf("%s: expected %v, got %v", row.ID, expected, found)
			}
		}
		rows[0].Marks["late"]++
	}
}

func TestSaveWritesAChangeOnceIfTheRowHasACopyUnderAnotherKey(t *testing.T) {
	table, save := savedTable(t)
	row := newSavedCustomer("c1")
	archived := row
	archived.ID = "c1-archived"
	if _, err := table.InsertMany(t.Context(), []savedCustomer{row, archived}); err != nil {
		t.Fatal(err)
	}
	row.Marks["late"]++
	for _, expected := range [][]string{{"marks"}, nil} {
		if found := save(row, row); !slices.Equal(expected, found) {
			t.Errorf("expected %v, got %v", expected, found)
		}
	}
}

func TestSaveWritesASharedChangeOnceToEachRow(t *testing.T) {
	table, save := savedTable(t)
	for _, rule := range []InsertRule{RefuseExisting, KeepExisting} { // the node reports that it has kept all rows
		rows := slices.Repeat([]savedCustomer{newSavedCustomer("c1")}, 3)
		rows[1].ID, rows[2].ID = "c2", "c3"
		if _, err := table.IfExists(rule).InsertMany(t.Context(), rows); err != nil {
			t.Fatal(err)
		}
		rows[0].Marks["late"]++
		for _, expected := range [][]string{{"marks"}, nil} {
			for _, row := range rows {
				if found := save(row, row); !slices.Equal(expected, found) {
					t.Errorf("%s, %s: expected %v, got %v", rule, row.ID, expected, found)
				}
			}
		}
	}
}

func TestRowsBeyondTheLimitOfAReferenceAlwaysCountAsChanged(t *testing.T) {
	marks := map[string]int{}
	for i := range changedRowsMax + 2 {
		marks["late"] = i
		rememberRow(strconv.Itoa(i), marks, true)
	}
	marks["late"] = 0
	if !changedInPlace(strconv.Itoa(changedRowsMax+1), reflect.ValueOf(marks)) {
		t.Error("expected a change of the last row")
	}
}

func TestSaveWritesAChangeThatAnInsertionHasNotStored(t *testing.T) {
	table, save := savedTable(t)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for rule, ctx := range map[InsertRule]context.Context{KeepExisting: t.Context(), RefuseExisting: cancelled} {
		row := newSavedCustomer("c1")
		if _, err := table.Insert(t.Context(), row); err != nil {
			t.Fatal(err)
		}
		row.Marks["late"]++
		_, _ = table.IfExists(rule).Insert(ctx, row) // it keeps the stored row, or fails
		if found := save(row, row); !slices.Equal([]string{"marks"}, found) {
			t.Errorf("%s: expected only marks, got %v", rule, found)
		}
	}
}

func TestRowIsForgottenOnceTheProgramDropsIt(t *testing.T) {
	count := func() int {
		rowMemory.Lock()
		defer rowMemory.Unlock()
		return len(rowMemory.contents)
	}
	for range 1000 {
		rememberRow("shop/customers", newSavedCustomer("c1"), true)
	}
	for count() > 500 { // the test's timeout ends this if rows stay
		runtime.GC()
	}
}
