package crdtmesh

import (
	"reflect"
	"slices"
	"sync"

	"example.com/crdtmesh/internal/wire"
)

// setIndex finds the elements of a set that read as a T, but are stored in another form than it would be: a struct
// with more or fewer fields, 3 for 3.0, or a UUID as text. It is built at the first miss, and then follows each
// change of the set.
type setIndex[T any] struct {
	building sync.Mutex // a handler may read from several goroutines
	// keys has the sorted keys of those elements, by the key that their T would have. It is nil until it is built.
	keys map[string][]string
}

// find returns the key of the element that has this key, or else of one that reads as its T.
func (x *setIndex[T]) find(key string, elements map[string]*wire.Data) (string, bool) {
	held := contentsOf(reflect.TypeFor[T]())
	if _, isThere := elements[key]; isThere || !held.structs && !held.ownReaders && !held.numbers {
		return key, isThere
	}
	x.building.Lock()
	defer x.building.Unlock()
	if x.keys == nil {
		x.keys = map[string][]string{}
		for _, stored := range sortedKeys(elements) {
			x.update(stored, elements[stored], true)
		}
	}
	if others := x.keys[key]; len(others) > 0 {
		return others[len(others)-1], true
	}
	return "", false
}

// update records whether an element is in the set.
func (x *setIndex[T]) update(key string, element *wire.Data, isThere bool) {
	if x.keys == nil || element == nil {
		return
	}
	own := keyAsRead[T](element)
	if own == "" || own == key {
		return
	}
	switch at, isListed := slices.BinarySearch(x.keys[own], key); {
	case isThere == isListed:
	case isThere:
		x.keys[own] = slices.Insert(x.keys[own], at, key)
	case len(x.keys[own]) == 1:
		delete(x.keys, own)
	default:
		x.keys[own] = slices.Delete(x.keys[own], at, at+1)
	}
}

// keyAsRead returns the key that an element would have if it were read and added again, or "" if it is not a T.
func keyAsRead[T any](element *wire.Data) string {
	defer func() { _ = recover() }() // an unreadable element must not fail the lookup of another
	value := mustRead[T](element)
	held := contentsOf(reflect.TypeFor[T]())
	// A null, or a name that a lenient enum does not know, reads as the default value, which is another element.
	mayBeDefault := held.ownReaders || element.GetKind() == nil
	if !held.structs && mayBeDefault && !isOwnJSON(element, &value) {
		return ""
	}
	return identity(mustHold(value))
}

// isOwnJSON reports whether an element is what a value's methods write.
func isOwnJSON(element *wire.Data, value any) bool {
	stored, _ := marshalJSON(fromData(element)) // without JSON, it equals nothing
	own, err := marshalJSON(value)
	return err == nil && isSameJSON(stored, own)
}
