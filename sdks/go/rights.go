package crdtmesh

import "errors"

// The refusals of a BoundedCounter, for [errors.Is]. Nothing was changed.
var (
	// ErrInsufficientRights matches every decrement or transfer that the counter refused.
	ErrInsufficientRights = errors.New("insufficient rights")
	// ErrSoldOut matches if the whole count is too low, as far as the node knows.
	ErrSoldOut = errors.New("sold out")
	// ErrRightsUnreachable matches if the count is high enough, but the rest is at a node that cannot be reached.
	ErrRightsUnreachable = errors.New("rights unreachable")
)

// Is reports whether the error matches [ErrInsufficientRights], [ErrSoldOut] or [ErrRightsUnreachable].
func (e *Error) Is(target error) bool {
	if e == nil || e.Reason != "insufficient_rights" {
		return false
	}
	switch target {
	case ErrSoldOut:
		return e.Values["cause"] == "sold_out"
	case ErrRightsUnreachable:
		return e.Values["cause"] == "unreachable"
	}
	return target == ErrInsufficientRights
}
