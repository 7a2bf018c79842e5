package crdtmesh

// A single-writer state stays in memory between turns. If a handler assigned a package-level map, slice or pointer, a
// later edit would change that variable, and the state of every other actor that has assigned it.

import (
	"bytes"
	"maps"
	"math/bits"
	"reflect"
	"sync"
	"time"
)

// unshare replaces Tags, and Value if it is plain data, with copies.
func (o *Opaque[T]) unshare() {
	o.Tags = maps.Clone(o.Tags)
	o.isCopied = isPlain(reflect.TypeFor[T]())
	if o.isCopied && !o.isUnloaded {
		copyParts(reflect.ValueOf(&o.Value).Elem())
	}
}

// warnIfShared warns if a state that is not copied has changed since its last turn. The check encodes the state, so it
// runs only before turns 2, 4, 8 and so on.
func (o *Opaque[T]) warnIfShared() {
	o.turnCount++
	if o.isCopied || o.isUnloaded || o.turnCount == 1 || bits.OnesCount(o.turnCount) != 1 {
		return
	}
	text, err := marshalJSON(&o.Value)
	if err == nil && (!bytes.Equal(text, o.known) || !maps.Equal(o.Tags, o.tags)) {
		warnOnce("a state of type " + reflect.TypeFor[T]().String() + " has changed between its turns, so it may " +
			"have another actor's data; clone a shared map, slice or pointer before you assign it")
	}
}

// hasStreams reports whether a handler can pause, and so hold a part of the state during other turns.
func (d *definition) hasStreams() bool {
	for _, handle := range d.handlers {
		if handle.streaming != nil {
			return true
		}
	}
	return false
}

// copyParts replaces the maps, slices and pointers in a settable value of a plain type with copies.
func copyParts(value reflect.Value) {
	if !value.CanSet() || isImmutable(value.Type()) || value.IsZero() {
		return
	}
	switch value.Kind() {
	case reflect.Pointer:
		value.Set(deepCopy(value.Elem()).Addr())
	case reflect.Interface:
		if isPlain(value.Elem().Type()) {
			value.Set(deepCopy(value.Elem()))
		}
	case reflect.Struct:
		for i := range value.NumField() {
			copyParts(value.Field(i))
		}
	case reflect.Map:
		copied := reflect.MakeMapWithSize(value.Type(), value.Len())
		for key, item := range value.Seq2() {
			copied.SetMapIndex(key, deepCopy(item))
		}
		value.Set(copied)
	case reflect.Slice:
		value.Set(reflect.AppendSlice(reflect.MakeSlice(value.Type(), 0, value.Len()), value))
		fallthrough
	case reflect.Array:
		if !isImmutable(value.Type().Elem()) {
			for i := range value.Len() {
				copyParts(value.Index(i))
			}
		}
	}
}

func deepCopy(value reflect.Value) reflect.Value {
	copied := reflect.New(value.Type()).Elem()
	copied.Set(value)
	copyParts(copied)
	return copied
}

func isImmutable(kind reflect.Type) bool {
	isNumberOrBool := kind.Kind() <= reflect.Complex128
	return isNumberOrBool || kind.Kind() == reflect.String || kind == reflect.TypeFor[time.Time]()
}

var plainTypes sync.Map // the results of isPlain

// isPlain reports whether JSON shows all references in a type. A hidden one, such as an index, may point into the
// state, and edits through it would not reach a copy.
func isPlain(kind reflect.Type) bool {
	found, isKnown := plainTypes.Load(kind)
	if !isKnown {
		found = !hidesParts(kind, map[reflect.Type]bool{})
		plainTypes.Store(kind, found)
	}
	return found.(bool)
}

func hidesParts(kind reflect.Type, visited map[reflect.Type]bool) bool {
	if visited[kind] || isImmutable(kind) {
		return false
	}
	visited[kind] = true
	switch kind.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Array:
		return !isImmutable(kind.Elem()) && (hasOwnFormat(kind) || hidesParts(kind.Elem(), visited))
	case reflect.Struct:
		for i := range kind.NumField() {
			field := kind.Field(i)
			isEmbeddedPointer := field.Anonymous && field.Type.Kind() == reflect.Pointer // may form a cycle
			isHidden := !field.IsExported() || field.Tag.Get("json") == "-" || isEmbeddedPointer
			if isHidden && !isImmutable(field.Type) || hidesParts(field.Type, visited) {
				return true
			}
		}
	}
	return hasOwnFormat(kind)
}
