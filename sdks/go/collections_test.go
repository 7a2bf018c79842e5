package crdtmesh

import (
	"iter"
	"slices"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestAllSkipsAKeyThatTheLoopHasRemoved(t *testing.T) {
	type numbers interface {
		load(*wire.Data) error
		All() iter.Seq2[string, int64]
		Remove(string) bool
	}
	for _, state := range []numbers{LWWMap[int64](), PNCounterMap()} {
		_ = state.load(mustHold(object{"a": 1, "b": 2, "c": 3}))
		var keys []string
		for key := range state.All() {
			keys = append(keys, key)
			state.Remove("b")
		}
		if !slices.Equal([]string{"a", "c"}, keys) {
			t.Errorf("%T: expected a and c, got %v", state, keys)
		}
	}
}
