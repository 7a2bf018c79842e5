package crdtmesh

import (
	"encoding/json"
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestRemoveTakesTheExactElementAndThenOneThatReadsAsIt(t *testing.T) {
	tea := cartLine{Item: "tea"}
	state := ORSet[cartLine]()
	_ = state.load(mustHold([]any{tea, object{"item": "tea"}, object{"item": "tea", "hot": true}, "no record"}))
	for range 2 {
		for left := 3; left > 0; left-- {
			if !state.Has(tea) || !state.Remove(tea) || left != state.Len() || state.now[identity(mustHold(tea))] != nil {
				t.Fatalf("expected %d elements without the exact one, got %v", left, state.now)
			}
		}
		if state.Has(tea) || state.Remove(tea) {
			t.Error("expected no further tea")
		}
		state.rollBack()
	}
	if state.Clear(); state.Has(tea) {
		t.Error("expected no tea in an empty set")
	}
}

func TestRemoveFindsAnElementInItsOwnJSONButNotAnUnknownName(t *testing.T) {
	state := ORSet[colour]()
	_ = state.load(mustHold([]any{"blue", "purple"}))
	if !state.Has(2) || !state.Remove(2) || state.Remove(0) || state.Len() != 1 {
		t.Errorf("expected only purple to stay, got %v", state.now)
	}
}

type countedFee struct{ Table int }

var feeReads int

func (f *countedFee) UnmarshalJSON(text []byte) error {
	type plain countedFee
	feeReads++
	return json.Unmarshal(text, (*plain)(f))
}

func TestHasFollowsOtherWritersAndReadsEachElementOnce(t *testing.T) {
	feeReads = 0
	state := ORSet[countedFee]()
	for table := range 100 {
		wasThere := state.Has(countedFee{table})
		_ = state.change([]*wire.Data{mustHold(object{"table": table})}, nil)
		if wasThere || !state.Has(countedFee{table}) {
			t.Fatalf("expected table %d only after its addition", table)
		}
	}
	if feeReads != 100 {
		t.Errorf("expected 100 reads, got %d", feeReads)
	}
	if _ = state.change(nil, []*wire.Data{mustHold(object{"table": 7})}); state.Has(countedFee{7}) {
		t.Error("expected table 7 to be removed")
	}
}

func expectRemovable[T any](t *testing.T, stored any) {
	t.Helper()
	state := ORSet[T]()
	_ = state.load(mustHold([]any{stored}))
	value := state.Values()[0]
	if !state.Has(value) || !state.Remove(value) || state.Len() != 0 {
		t.Errorf("expected to remove %v as a %T", stored, value)
	}
}

func TestRemoveFindsANumberThatIsStoredAsAnotherType(t *testing.T) {
	expectRemovable[float64](t, 3)
	expectRemovable[int](t, 3.0)
	expectRemovable[float32](t, 0.123456789)
	expectRemovable[[2]float64](t, []any{52, 13.4})
	expectRemovable[map[string]float64](t, object{"euros": 3})
	expectRemovable[[]map[string]any](t, []any{object{"euros": 3}})
}

func TestHasDoesNotTakeAnotherValueForZero(t *testing.T) {
	state := ORSet[int]()
	_ = state.load(mustHold([]any{nil, false, "0", 0.5}))
	if state.Has(0) {
		t.Error("expected no 0")
	}
}
