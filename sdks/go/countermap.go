package crdtmesh

import (
	"iter"
	"math"

	"example.com/crdtmesh/internal/wire"
)

// CounterMap is the state of a [PNCounterMap].
type CounterMap struct{ entries }

// PNCounterMap makes the state of an actor a map from strings to counters that go up and down. The updates of all nodes
// add up. A count of zero stays until its key is removed.
func PNCounterMap() *CounterMap { return &CounterMap{entries{now: map[string]*wire.Data{}}} }

func (*CounterMap) typeName() string { return "PNCounterMap" }

func (m *CounterMap) load(value *wire.Data) error { return m.loadKeys(value) }

func (m *CounterMap) changeKeys(parts *wire.ChangedParts) error { return m.applyKeys(parts) }

// Increment adds an amount of 0 or more to the count of a key. It panics as [Counter.Increment] does.
func (m *CounterMap) Increment(key string, amount int64) {
	count := m.Get(key)
	requireAmount("Increment", amount, count <= math.MaxInt64-max(amount, 0))
	m.update("increment", key, amount, count+amount)
}

// Decrement subtracts an amount of 0 or more from the count of a key. It panics as [Counter.Increment] does.
func (m *CounterMap) Decrement(key string, amount int64) {
	count := m.Get(key)
	requireAmount("Decrement", amount, count >= math.MinInt64+max(amount, 0))
	m.update("decrement", key, amount, count-amount)
}

func (m *CounterMap) update(operation, key string, amount, count int64) {
	if amount != 0 {
		m.record(operation, mustHold(key), mustHold(amount))
		m.put(key, mustHold(count))
	}
}

// Remove removes a key, and reports whether it was there. A node that updates the key concurrently keeps its whole
// share of the count.
func (m *CounterMap) Remove(key string) bool { return m.removeKey(key) }

// Get returns the count of a key, or 0 if it is absent. It panics if concurrent updates took the count beyond 64 bits.
func (m *CounterMap) Get(key string) int64 { return mustRead[int64](m.now[key]) }

// Has reports whether a key is present.
func (m *CounterMap) Has(key string) bool { return m.now[key] != nil }

// All iterates over the keys and counts in key order.
func (m *CounterMap) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for key := range m.remainingKeys {
			if !yield(key, m.Get(key)) {
				return
			}
		}
	}
}
