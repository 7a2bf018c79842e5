package crdtmesh

import (
	"errors"
	"fmt"
	"testing"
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
