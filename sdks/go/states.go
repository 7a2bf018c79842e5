package crdtmesh

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// State is the actor's state as a handler gets it: *[Counter], *[GrowingCounter], *[Set], *[Register], *[Map], *[Flag],
// *[CounterMap], *[Opaque] or *[None]. It shows the state at the start of the turn plus the turn's own changes. These are
// committed if the handler returns no error, and otherwise rolled back.
type State interface {
	// typeName returns the name of the data type, or "" if the state is not a CRDT.
	typeName() string
	// load loads a full state; nil is the initial state.
	load(value *wire.Data) error
	// change applies other writers' changes to a set.
	change(added, removed []*wire.Data) error
	// done returns the turn's operations as a serialized Mutations message.
	done() []byte
	// commit makes the turn's changes the state, rollBack undoes them.
	commit()
	rollBack()
}

// turn records a handler's operations. All replicated states embed it.
type turn struct {
	mutations []byte
}

func (t *turn) done() []byte { return t.mutations }

func (t *turn) record(name string, arguments ...*wire.Data) {
	size := 1 + protowire.SizeBytes(len(name))
	for _, argument := range arguments {
		size += 1 + protowire.SizeBytes(proto.Size(argument))
	}
	// The first field of Mutations, an Operation with its name and its arguments.
	told := protowire.AppendVarint(protowire.AppendTag(t.mutations, 1, protowire.BytesType), uint64(size))
	told = protowire.AppendString(protowire.AppendTag(told, 1, protowire.BytesType), name)
	for _, argument := range arguments {
		told = protowire.AppendVarint(protowire.AppendTag(told, 2, protowire.BytesType), uint64(proto.Size(argument)))
		var err error
		if told, err = (proto.MarshalOptions{}).MarshalAppend(told, argument); err != nil {
			panic(err.Error())
		}
	}
	t.mutations = told
}

func (t *turn) change(added, removed []*wire.Data) error {
	return fmt.Errorf("expected a whole state, got %d changed elements", len(added)+len(removed))
}

// scalar is a state with one value. It keeps the value from before the turn, in order to roll back.
type scalar[T any] struct {
	turn
	value, before T
}

// Value returns the current value, including this turn's changes.
func (s *scalar[T]) Value() T { return s.value }

func (s *scalar[T]) settle(value T) { s.value, s.before, s.mutations = value, value, nil }
func (s *scalar[T]) commit()        { s.settle(s.value) }
func (s *scalar[T]) rollBack()      { s.settle(s.before) }

// Counter is the state of a [PNCounter]. Any node can increment and decrement it, and no update is lost.
type Counter struct{ scalar[int64] }

// PNCounter makes the state of an actor a counter that goes up and down.
func PNCounter() *Counter { return &Counter{} }

func (*Counter) typeName() string { return "PNCounter" }

func (c *Counter) load(value *wire.Data) error { return loadCount(&c.scalar, value) }

// Increment adds an amount of 0 or more. It panics, which ends the turn, when the amount is negative or takes the count beyond 64 bits.
func (c *Counter) Increment(amount int64) {
	requireAmount("Increment", amount, c.value <= math.MaxInt64-max(amount, 0))
	c.add("increment", amount, amount)
}

// Decrement subtracts an amount of 0 or more. It panics as Increment does.
func (c *Counter) Decrement(amount int64) {
	requireAmount("Decrement", amount, c.value >= math.MinInt64+max(amount, 0))
	c.add("decrement", amount, -amount)
}

// Reset resets the count to zero. Concurrent updates survive.
func (c *Counter) Reset() { resetCount(&c.scalar) }

func (c *Counter) add(name string, amount, change int64) {
	if amount != 0 {
		c.record(name, &wire.Data{Kind: &wire.Data_Integer{Integer: amount}})
		c.value += change
	}
}

// GrowingCounter is the state of a [GCounter].
type GrowingCounter struct{ scalar[int64] }

// GCounter makes the state of an actor a counter that only goes up.
func GCounter() *GrowingCounter { return &GrowingCounter{} }

func (*GrowingCounter) typeName() string { return "GCounter" }

func (c *GrowingCounter) load(value *wire.Data) error { return loadCount(&c.scalar, value) }

// Increment adds an amount of 0 or more. It panics as [Counter.Increment] does.
func (c *GrowingCounter) Increment(amount int64) {
	requireAmount("Increment", amount, c.value <= math.MaxInt64-max(amount, 0))
	if amount != 0 {
		c.record("increment", &wire.Data{Kind: &wire.Data_Integer{Integer: amount}})
		c.value += amount
	}
}

// Reset resets the count to zero. Concurrent increments survive.
func (c *GrowingCounter) Reset() { resetCount(&c.scalar) }

func requireAmount(name string, amount int64, fits bool) {
	if amount < 0 {
		panic(fmt.Sprintf("%s: expected 0 or more, got %d", name, amount))
	}
	if !fits {
		panic(fmt.Sprintf("%s: %d takes the count beyond 64 bits", name, amount))
	}
}

func resetCount(count *scalar[int64]) {
	count.record("reset")
	count.value = 0
}

func loadCount(count *scalar[int64], value *wire.Data) error {
	if _, isInteger := value.GetKind().(*wire.Data_Integer); value.GetKind() != nil && !isInteger {
		return fmt.Errorf("expected a count of 64 bits, got %v", fromData(value))
	}
	count.settle(value.GetInteger())
	return nil
}

// Flag is the state of an [EWFlag].
type Flag struct{ scalar[bool] }

// EWFlag makes the state of an actor a flag in which Enable wins over a concurrent Disable.
func EWFlag() *Flag { return &Flag{} }

func (*Flag) typeName() string { return "EWFlag" }

func (f *Flag) load(value *wire.Data) error {
	f.settle(value.GetBoolean())
	return nil
}

// Enable turns the flag on.
func (f *Flag) Enable() {
	f.record("enable")
	f.value = true
}

// Disable turns the flag off. A concurrent Enable wins.
func (f *Flag) Disable() {
	f.record("disable")
	f.value = false
}

// Register is the state of an [LWWRegister].
type Register[T any] struct {
	scalar[*wire.Data]
	reads readKeys[T]
}

// LWWRegister makes the state of an actor a single value. If it is written concurrently, the later write wins.
func LWWRegister[T any]() *Register[T] { return &Register[T]{} }

func (*Register[T]) typeName() string { return "LWWRegister" }

func (r *Register[T]) load(value *wire.Data) error {
	r.settle(value)
	return nil
}

func (r *Register[T]) commit() {
	r.scalar.commit()
	r.reads.keys = nil
}

func (r *Register[T]) rollBack() {
	r.scalar.rollBack()
	r.reads.keys = nil
}

// Value returns the current value, or the zero value if the register was never set or was cleared. It panics, which
// fails the turn, if the value is not a T.
func (r *Register[T]) Value() T { return r.reads.read("", r.value) }

// Set writes a value. If the turn has read the register, a struct keeps the stored fields that it does not declare.
// Set panics if the mesh can't hold the value.
func (r *Register[T]) Set(value T) {
	data := r.reads.replacement("", r.value, value)
	r.record("set", data)
	r.value = data
}

// Clear removes the value. A concurrent write survives.
func (r *Register[T]) Clear() {
	r.record("clear")
	r.value = nil
}

// None is the state of a stateless actor.
type None struct{ turn }

// Stateless says that an actor has no state.
func Stateless() *None { return &None{} }

func (*None) typeName() string      { return "" }
func (*None) load(*wire.Data) error { return nil }
func (*None) commit()               {}
func (*None) rollBack()             {}

func mustHold(value any) *wire.Data {
	data, err := toData(value, 0)
	if err != nil {
		panic(err.Error())
	}
	return data
}

func mustRead[T any](data *wire.Data) T {
	if data.GetKind() == nil {
		var none T
		return none
	}
	value, err := converted[T](fromData(data))
	if err != nil {
		panic(err.Error())
	}
	return value
}
