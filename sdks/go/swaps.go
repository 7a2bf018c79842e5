package crdtmesh

import (
	"context"

	"example.com/crdtmesh/internal/wire"
)

// Swapped is the result of a write to a linearizable register.
type Swapped struct {
	// Applied is false if the current value was not the expected value.
	Applied bool
	// Value is the current value; nil for none.
	Value any
	// Previous is the value before the write; nil if there was none, and in the result of a deduplicated retry.
	Previous any
	// Version is the version of the current value. It grows with each write, even across deletion.
	Version uint64
}

// CompareAndSet writes a linearizable register if it has the expected value; nil means no value. The entry is an
// LWWRegister, and each write needs a majority. The options [In], [Once] and [For] apply. A retry may go to any node.
func (k Key) CompareAndSet(ctx context.Context, expected, value any, options ...StateOption) (*Swapped, error) {
	known, err := toData(expected, 0)
	if err != nil {
		return nil, notApplied("invalid_operation", "the expected value: %v", err)
	}
	next, err := registerData(value)
	if err != nil {
		return nil, notApplied("invalid_operation", "the value: %v", err)
	}
	chosen := termsOf(options)
	return swapped(ctx, k, chosen, "CompareAndSet", &wire.CompareAndSetRequest{
		Key: k.of(""), Expected: known, Value: next, TtlMs: chosen.ttl, OperationId: chosen.operationID, WithoutToken: chosen.session == nil,
	})
}

// Swap is like CompareAndSet, but replaces any current value.
func (k Key) Swap(ctx context.Context, value any, options ...StateOption) (*Swapped, error) {
	next, err := registerData(value)
	if err != nil {
		return nil, notApplied("invalid_operation", "the value: %v", err)
	}
	chosen := termsOf(options)
	return swapped(ctx, k, chosen, "Swap", &wire.SwapRequest{
		Key: k.of(""), Value: next, TtlMs: chosen.ttl, OperationId: chosen.operationID, WithoutToken: chosen.session == nil,
	})
}

func swapped[Q any](ctx context.Context, k Key, chosen stateTerms, method string, request *Q) (*Swapped, error) {
	before := chosen.session.tokens(k.system)
	found, err := askAt[Q, wire.SwapResponse](ctx, k.mesh, k.node, "crdtmesh.v1.State/"+method, request)
	if err != nil {
		return nil, chosen.session.failed(k.system, err)
	}
	chosen.session.saw(k.system, found.GetToken(), before, false)
	return &Swapped{found.GetApplied(), fromData(found.GetValue()), fromData(found.GetPrevious()), found.GetVersion()}, nil
}
