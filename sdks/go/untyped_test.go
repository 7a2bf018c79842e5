package crdtmesh

import (
	"slices"
	"testing"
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
