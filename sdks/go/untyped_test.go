package crdtmesh

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

func TestEditOfUntypedRecordsKeepsTheirIntegersAndBytes(t *testing.T) {
	tea := object{"count": 3, "price": 3.0, "id": int64(1<<60 + 1), "photo": []byte{1, 2}}
	state := LWWMap[[]map[string]any]()
	_ = state.load(mustHold(object{"order": []any{tea, object{"count": 1}}}))

	lines, _ := state.Get("order")
	slices.Reverse(lines)
	lines[0]["count"] = lines[0]["count"].(float64) / 2
	state.Put("order", lines)

	if expected := mustHold([]any{object{"count": 0.5}, tea}); identity(expected) != identity(state.now["order"]) {
		t.Errorf("expected %v, got %v", expected, state.now["order"])
	}
}

// expectFaithful checks each container: a stored value that is read as a T can be removed, or written back unchanged.
func expectFaithful[T any](t *testing.T, stored any) {
	t.Helper()
	expectRemovable[T](t, stored)

	entries, register := LWWMap[T](), LWWRegister[T]()
	_ = entries.load(mustHold(object{"key": stored}))
	_ = register.load(mustHold(stored))
	value, _ := entries.Get("key")
	entries.Put("key", value)
	register.Set(register.Value())
	for _, state := range []State{entries, register} {
		mutations := wire.Mutations{}
		if err := proto.Unmarshal(state.done(), &mutations); err != nil {
			t.Fatal(err)
		}
		arguments := mutations.GetOperations()[0].GetArguments()
		if written := arguments[len(arguments)-1]; identity(mustHold(stored)) != identity(written) {
			t.Errorf("%T: expected %#v, got %v", state, stored, written)
		}
	}
}

func TestEachScalarSurvivesInEachUntypedValue(t *testing.T) {
	for _, scalar := range []any{nil, true, 0, 3, 3.0, 0.5, int64(1<<60 + 1), "3", []byte{1, 2}} {
		list, record := []any{scalar}, object{"field": scalar}
		expectFaithful[[]any](t, list)
		expectFaithful[[1]any](t, list)
		expectFaithful[[][]any](t, []any{list})
		expectFaithful[map[string]any](t, record)
		expectFaithful[[]map[string]any](t, []any{record})
		expectFaithful[map[string][]any](t, object{"list": list})
		expectFaithful[map[string]map[string]any](t, object{"record": record})
	}
}
