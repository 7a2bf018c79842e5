package crdtmesh

// This file preserves the stored spelling of untagged fields. encoding/json reads "cents" into Cents, but writes
// "Cents", which other languages would not find. A tag decides a field's name, and so does a message's Go form.

import (
	"cmp"
	"reflect"
	"slices"
)

type fieldKey struct {
	owner reflect.Type
	key   string
}

// spellings has the stored names of the fields that this release would write in another case.
type spellings map[fieldKey]string

func spellingsIn(before *record) spellings {
	found := spellings{}
	for _, each := range before.descendants() {
		fields := jsonFields(each.kind)
		if slices.ContainsFunc(fields, isGenerated) {
			continue
		}
		for _, field := range fields {
			if name := each.storedName(field.key); !field.isNamed && name != "" && name != field.key {
				found[fieldKey{each.kind, field.key}] = name
			}
		}
	}
	return found
}

func isGenerated(field jsonField) bool { return field.protos != nil || field.Tag.Get("protobuf") != "" }

// storedName returns the stored key from which a field was read, or "". The record may be nil.
func (r *record) storedName(key string) string {
	if r == nil || !r.stored.isObject() {
		return ""
	}
	if name, isFound := r.stored.keyFor(r.kind, key); isFound {
		return name
	}
	return ""
}

// nameOf returns the name under which a field is stored after a turn. A new record is spelt like the others of its type.
func (s spellings) nameOf(next *record, key string) string {
	usual, isRespelt := s[fieldKey{next.kind, key}]
	if !isRespelt {
		return key
	}
	name := cmp.Or(next.match.storedName(key), usual)
	if next.written.child(name) != nil { // its MarshalJSON writes that name too
		return key
	}
	return name
}

// splices returns the edits that rename a record's fields in compact JSON. Go's field names need no escapes.
func (s spellings) splices(next *record) (edits []splice) {
	for _, key := range next.written.keys {
		if name := s.nameOf(next, key); name != key {
			end := next.written.child(key).start - len(`":`)
			edits = append(edits, splice{end - len(key), end, name})
		}
	}
	return edits
}
