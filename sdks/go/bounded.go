package crdtmesh

import (
	"fmt"
	"maps"
	"math"

	"example.com/crdtmesh/internal/wire"
)

// Bounded is the state of a [BoundedCounter]. A node may subtract only the amounts for which it has the rights. If a
// handler subtracts more, the node fetches the rights from its peers when the turn ends. If it cannot, the caller gets
// [ErrRightsUnreachable], and nothing is changed.
type Bounded struct {
	scalar[int64]
	rights map[string]int64
}

// BoundedCounter makes the state of an actor a counter that never goes below zero.
func BoundedCounter() *Bounded { return &Bounded{} }

func (*Bounded) typeName() string { return "BoundedCounter" }

func (b *Bounded) load(value *wire.Data) error {
	fields := value.GetMap().GetEntries()
	b.rights = map[string]int64{}
	for replica, amount := range fields["rights"].GetMap().GetEntries() {
		b.rights[replica] = amount.GetInteger()
	}
	return loadCount(&b.scalar, fields["value"])
}

// Rights returns the amount that each replica may subtract, by replica ID, as of the start of the turn.
func (b *Bounded) Rights() map[string]int64 { return maps.Clone(b.rights) }

// Increment adds an amount of 0 or more, and gives this node the right to subtract it. It panics as [Counter.Increment]
// does. The node refuses a turn that takes its total to 2^47.
func (b *Bounded) Increment(amount int64) {
	requireAmount("Increment", amount, b.value <= math.MaxInt64-max(amount, 0))
	if amount != 0 {
		b.record("increment", mustHold(amount))
		b.value += amount
	}
}

// Decrement subtracts an amount, and panics if it is negative. If the amount exceeds the count, it changes nothing and
// returns a refusal that matches [ErrSoldOut], which the handler can return to its caller.
func (b *Bounded) Decrement(amount int64) error {
	if err := b.checkCovered("Decrement", amount); err != nil || amount == 0 {
		return err
	}
	b.record("decrement", mustHold(amount))
	b.value -= amount
	return nil
}

// Transfer gives the right to subtract an amount to a replica, named as in [Bounded.Rights]. It fails as Decrement does.
func (b *Bounded) Transfer(replica string, amount int64) error {
	if err := b.checkCovered("Transfer", amount); err != nil || amount == 0 {
		return err
	}
	b.record("transfer", mustHold(replica), mustHold(amount))
	return nil
}

func (b *Bounded) checkCovered(name string, amount int64) error {
	requireAmount(name, amount, true)
	if amount <= b.value {
		return nil
	}
	message := fmt.Sprintf("%s: expected at most the count of %d, got %d", name, b.value, amount)
	return Refuse("insufficient_rights", message, map[string]any{"cause": "sold_out"})
}
