package crdtmesh

// This file remembers what the slices, maps and pointers of a row held when a table read or wrote it. A copy of a struct
// shares them, so a change of one also changes the struct that Save gets as was, and only this memory can show it.

import (
	"hash/maphash"
	"iter"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"time"
	"weak"
)

// reference identifies a slice, a map or a pointer without keeping it alive.
type reference struct {
	address uintptr
	length  int
	kind    reflect.Type
}

// changedRowsMax limits the rows for which one reference has a hash of their own, because a program may put a map or a
// buffer that lives forever into any number of rows. A thousand take about 100 KB.
const changedRowsMax = 1000

// rememberedContent is what a reference held. The hash 0 means unknown, and so always counts as changed.
type rememberedContent struct {
	target  weak.Pointer[byte] // nil once the address may belong to something else
	hash    uint64             // for all rows that are not in changed
	changed map[string]uint64  // for the rows that got another content, by system, table and key
}

func (c *rememberedContent) hashFor(row string) uint64 {
	if hash, found := c.changed[row]; found {
		return hash
	}
	return c.hash
}

func (c *rememberedContent) setHash(row string, hash uint64) {
	if _, found := c.changed[row]; !found && len(c.changed) == changedRowsMax {
		c.hash = 0
		return
	}
	if c.changed == nil {
		c.changed = map[string]uint64{}
	}
	c.changed[row] = hash
}

// rowMemory belongs to the process, because tables are often made for one request.
var rowMemory = struct {
	sync.Mutex
	seed     maphash.Seed
	contents map[reference]rememberedContent
}{seed: maphash.MakeSeed(), contents: map[reference]rememberedContent{}}

// rememberRow records the references of a struct that has been read or written. Unless the node is known to have this
// content, a reference that has changed becomes unknown for this row, so that a later Save writes it.
func rememberRow(name string, row any, isStored bool) {
	for holder, value := range referencesIn(reflect.ValueOf(row)) {
		key, hash := referenceOf(holder), hashOf(value)
		rowMemory.Lock()
		content := rowMemory.contents[key]
		switch {
		case content.target.Value() == nil:
			content = rememberedContent{target: trackReference(key, (*byte)(holder.UnsafePointer())), hash: hash}
		case content.hashFor(name) == hash:
		case isStored:
			content.setHash(name, hash)
		default:
			content.setHash(name, 0)
		}
		if content.target.Value() != nil {
			rowMemory.contents[key] = content
		}
		rowMemory.Unlock()
	}
}

// trackReference arranges that a reference is forgotten with its target. It returns a nil pointer for memory outside
// Go's own, such as a mapped file.
func trackReference(key reference, target *byte) weak.Pointer[byte] {
	defer func() { _ = recover() }() // AddCleanup panics for such memory, whereas weak.Make would end the process
	runtime.AddCleanup(target, forgetReference, key)
	return weak.Make(target)
}

func forgetReference(key reference) {
	rowMemory.Lock()
	defer rowMemory.Unlock()
	if rowMemory.contents[key].target.Value() == nil {
		delete(rowMemory.contents, key)
	}
}

// changedInPlace reports whether a reference in a field's value has changed since a table read or wrote it.
func changedInPlace(row string, field reflect.Value) bool {
	for holder, value := range referencesIn(field) {
		rowMemory.Lock()
		content := rowMemory.contents[referenceOf(holder)]
		hash := content.hashFor(row)
		rowMemory.Unlock()
		if content.target.Value() != nil && hash != hashOf(value) {
			return true
		}
	}
	return false
}

// referencesIn yields the outermost references of a value, each with the value whose encoding shows its content.
func referencesIn(value reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	return func(yield func(holder, value reflect.Value) bool) { walkReferences(value, yield) }
}

func walkReferences(value reflect.Value, yield func(holder, value reflect.Value) bool) bool {
	switch kind := value.Kind(); {
	case !value.IsValid() || !value.CanInterface():
	case value.CanAddr(): // a field of a struct that is embedded by pointer
		return !canChange(value.Addr()) || yield(value.Addr(), value)
	case kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice:
		return !canChange(value) || yield(value, value)
	case kind == reflect.Interface:
		return walkReferences(value.Elem(), yield)
	case kind == reflect.Struct && hasOwnFormat(value.Type()):
		// Its pointers do not count, because unrelated values share them, as times share their zone.
		for _, part := range value.Fields() {
			if part.Kind() != reflect.Pointer && canChange(part) {
				return yield(part, value)
			}
		}
	case kind == reflect.Struct || kind == reflect.Array:
		for _, part := range partsOf(value) {
			if !walkReferences(part, yield) {
				return false
			}
		}
	}
	return true
}

// hasReferences reports whether referencesIn can yield anything for a value of this type.
func hasReferences(kind reflect.Type) bool {
	switch kind.Kind() {
	case reflect.Array:
		return hasReferences(kind.Elem())
	case reflect.Struct:
		for field := range kind.Fields() {
			if hasReferences(field.Type) {
				return kind != reflect.TypeFor[time.Time]()
			}
		}
	}
	return slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface}, kind.Kind())
}

// canChange reports whether a value refers to memory that can be changed in place.
func canChange(value reflect.Value) bool {
	switch value.Kind() {
	case reflect.Map:
		return !value.IsNil()
	case reflect.Pointer:
		return !value.IsNil() && value.Type().Elem().Size() > 0
	case reflect.Slice:
		return value.Len() > 0 && value.Type().Elem().Size() > 0
	}
	return false
}

func referenceOf(holder reflect.Value) reference {
	key := reference{address: holder.Pointer(), kind: holder.Type()}
	if holder.Kind() == reflect.Slice {
		key.length = holder.Len()
	}
	return key
}

// hashOf never returns 0.
func hashOf(value reflect.Value) uint64 {
	data, _ := toData(value.Interface(), 0) // a row with a value that has no encoding is never written
	return max(1, maphash.String(rowMemory.seed, identity(data)))
}
