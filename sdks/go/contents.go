package crdtmesh

import (
	"reflect"
	"sync"
)

// contents says what the values of a type can hold at any depth, so that plain values skip the work for other ones.
type contents struct {
	structs      bool
	messages     bool
	interfaces   bool
	numbers      bool // which any interface may hold too
	ownReaders   bool // types with UnmarshalJSON or UnmarshalText
	fallbacks    bool // see fallback.go; any interface may hold one too
	hiddenFields bool // of the Opaque API, which any interface may hold too
}

var contentsByType sync.Map

func contentsOf(kind reflect.Type) contents {
	if known, isKnown := contentsByType.Load(kind); isKnown {
		return known.(contents)
	}
	var found contents
	found.add(kind, map[reflect.Type]bool{})
	contentsByType.Store(kind, found)
	return found
}

func (c *contents) add(kind reflect.Type, seen map[reflect.Type]bool) {
	if seen[kind] {
		return
	}
	seen[kind] = true
	c.ownReaders = c.ownReaders || readsItself(kind) || kind.Kind() == reflect.Map && readsItself(kind.Key())
	zero := reflect.Zero(kind)
	c.numbers = c.numbers || zero.CanInt() || zero.CanUint() || zero.CanFloat()
	switch kind.Kind() {
	case reflect.Interface:
		c.interfaces = true
		c.numbers = true
		c.fallbacks = true
		c.hiddenFields = true
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		c.add(kind.Elem(), seen)
	case reflect.Struct:
		c.structs = true
		c.fallbacks = c.fallbacks || layoutOf(kind).fallback != nil || len(layoutOf(kind).ignored) > 0
		if entry := entryType(kind); entry != nil {
			c.add(entry, seen)
		}
		for _, field := range jsonFields(kind) {
			if field.protos == nil {
				c.add(field.Type, seen)
			}
			for _, declared := range field.protos {
				c.messages = true
				c.hiddenFields = c.hiddenFields || field.isHidden()
				c.add(declared.kind, seen)
			}
		}
	}
}
