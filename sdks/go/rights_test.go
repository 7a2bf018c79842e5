package crdtmesh

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

func TestRefusalOfABoundedCounterMatchesItsCause(t *testing.T) {
	for cause, expected := range map[string]error{"sold_out": ErrSoldOut, "unreachable": ErrRightsUnreachable, "new": nil} {
		refusal := fmt.Sprintf(`{"reason": "insufficient_rights", "values": {"cause": %q}}`, cause)
		err := notApplied("invalid_operation", "no").refused(refusal)
		for _, target := range []error{ErrInsufficientRights, ErrSoldOut, ErrRightsUnreachable} {
			if want := target == expected || target == ErrInsufficientRights; errors.Is(err, target) != want {
				t.Errorf("cause %s: expected errors.Is(err, %v) to be %v", cause, target, want)
			}
		}
	}
}

func TestTransferRecordsOnlyACoveredAmountAndKeepsTheCount(t *testing.T) {
	stock := BoundedCounter()
	stock.settle(5)
	for amount, expected := range map[int64]error{0: nil, 5: nil, 6: ErrSoldOut} {
		if err := stock.Transfer("0b", amount); !errors.Is(err, expected) {
			t.Errorf("amount %d: expected %v, got %v", amount, expected, err)
		}
	}
	if stock.Value() != 5 {
		t.Errorf("expected the count 5, got %d", stock.Value())
	}
	recorded := &wire.Mutations{}
	if err := proto.Unmarshal(stock.done(), recorded); err != nil {
		t.Fatal(err)
	}
	transfer := &wire.Operation{Name: "transfer", Arguments: []*wire.Data{mustHold("0b"), mustHold(int64(5))}}
	if !proto.Equal(&wire.Mutations{Operations: []*wire.Operation{transfer}}, recorded) {
		t.Errorf("expected only %v, got %v", transfer, recorded)
	}
}
