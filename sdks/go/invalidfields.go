package crdtmesh

// This file reads stored messages with an invalid value in protobuf's JSON mapping, such as `"createdAt": 1798797600000`.
//
// stored data: hosts up to 0.7.0 ignored such fields. Nobody can send a state again, so the field reads as unset and is
// preserved like an unknown one. A value that those hosts refused stays unreadable, because a later release may have
// written it.

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// unmarshalStored is like unmarshalJSON, but skips shadowed keys, and tolerates such fields. It reports whether there
// were any of the latter.
func unmarshalStored(text []byte, target any) (hasInvalid bool, err error) {
	value := reflect.ValueOf(target).Elem()
	text = withoutShadowed(text, value.Type())
	if err := unmarshalJSON(text, target); err == nil || !contentsOf(value.Type()).messages || !json.Valid(text) {
		return false, err
	}
	tree := parseJSON(text, 0)
	markInvalid(tree, value.Type())
	value.SetZero()
	return true, readValue(tree, value)
}

// markInvalid moves the keys of invalid fields from jsonNode.keys to jsonNode.invalid, at any depth.
func markInvalid(node *jsonNode, kind reflect.Type) {
	switch {
	case node == nil || !contentsOf(kind).messages || readsItself(kind) || hasSpecialMapping(kind, node):
	case kind.Kind() == reflect.Pointer:
		markInvalid(node, kind.Elem())
	case kind.Kind() != reflect.Struct:
		for _, key := range node.keys {
			markInvalid(node.child(key), kind.Elem())
		}
	case node.isObject():
		for _, key := range node.keys {
			markWithinField(node.child(key), kind, key) // first, so that only the innermost field is unset
			if isInvalidField(node, kind, key) {
				node.invalid = append(node.invalid, key)
				warnOnce(fmt.Sprintf("a stored %v has an invalid %s, which reads as unset, and stays until a handler sets it", kind, key))
			}
		}
		node.keys = slices.DeleteFunc(node.keys, func(key string) bool { return slices.Contains(node.invalid, key) })
	}
}

func markWithinField(node *jsonNode, owner reflect.Type, key string) {
	field, isDeclared := fieldNamed(owner, key)
	switch _, declared, isMapped := mappedField(owner, key); {
	case isMapped:
		markInvalid(node, declared.kind)
	case field.isOneof():
		for _, each := range field.protos {
			markInvalid(node.field(each.memberName()), each.kind)
		}
	case isDeclared:
		markInvalid(node, field.Type)
	case isEntry(owner, key):
		markInvalid(node, entryType(owner))
	}
}

// isInvalidField reports whether a member of a message's object is unreadable, although encoding/json accepts it.
func isInvalidField(object *jsonNode, owner reflect.Type, key string) bool {
	field := fieldInAnyForm(owner, key)
	if field.protos == nil {
		return false
	}
	alone := emptyObject()
	alone.put(key, object.child(key))
	if readStruct(alone, reflect.New(owner).Elem()) == nil {
		return field.isOneof() && hasRivalMember(object, owner, key)
	}
	if _, isGoName := fieldNamed(owner, key); !isGoName {
		return true
	}
	// An Any of an unknown type gets here. encoding/json's verdict on the Opaque API means nothing: it sees no fields.
	return !contentsOf(field.Type).hiddenFields && json.Unmarshal(object.child(key).text, reflect.New(field.Type).Interface()) == nil
}

// hasRivalMember reports whether an object sets both this member of a oneof and another.
func hasRivalMember(object *jsonNode, owner reflect.Type, key string) bool {
	return slices.ContainsFunc(object.keys, func(other string) bool {
		pair := emptyObject()
		pair.put(key, object.child(key))
		pair.put(other, object.child(other))
		_, err := withGoNames(owner, pair)
		return err != nil
	})
}

// fieldInAnyForm returns the field that a key names in the Go form or in the mapping, or else the zero value.
func fieldInAnyForm(owner reflect.Type, key string) jsonField {
	field, _, isMapped := mappedField(owner, key)
	if !isMapped {
		field, _ = fieldNamed(owner, key)
	}
	return field
}
