package crdtmesh

import "testing"

func TestSingleWriterStateIsDecodedUnlessTheTypeHoldsItsStoredForm(t *testing.T) {
	stored := []any{jsonType, wrap([]byte(`["tea"]`)), map[string]any{}}
	items, _ := As[[]string](stored)
	expectEqual(t, []string{"tea"}, items)
	parts, _ := As[[]any](stored)
	expectEqual(t, stored, parts)
	_, err := stateIn[int](&Entry{Value: stored})
	expectEqual(t, "unreadable_answer", CodeOf(err))
}
