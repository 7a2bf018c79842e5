package crdtmesh

// This file detects a stored object that has a field under another name. encoding/json would read that field as zero.

import (
	"fmt"
	"reflect"
)

// refuseRenamed fails if an object at any depth of a result of fromData lacks a field that its struct always writes,
// and has an undeclared one.
func refuseRenamed(kind reflect.Type, stored any) error {
	if !contentsOf(kind).structs || readsItself(kind) {
		return nil
	}
	object, _ := stored.(map[string]any)
	switch kind.Kind() {
	case reflect.Pointer:
		return refuseRenamed(kind.Elem(), stored)
	case reflect.Struct:
		return refuseRenamedField(kind, object)
	case reflect.Slice, reflect.Array, reflect.Map:
		items, _ := stored.([]any)
		for _, key := range sortedKeys(object) {
			items = append(items, object[key])
		}
		for _, item := range items {
			if err := refuseRenamed(kind.Elem(), item); err != nil {
				return err
			}
		}
	}
	return nil
}

func refuseRenamedField(kind reflect.Type, object map[string]any) error {
	present, undeclared := map[string]bool{}, ""
	for _, name := range sortedKeys(object) {
		var err error
		switch field := fieldInAnyForm(kind, name); {
		case field.key != "":
			present[field.key] = true
			err = refuseRenamed(field.Type, object[name])
		case isEntry(kind, name):
			err = refuseRenamed(entryType(kind), object[name])
		default:
			undeclared = name
		}
		if err != nil {
			return err
		}
	}
	if undeclared == "" {
		return nil
	}
	for _, field := range jsonFields(kind) {
		mayBeMissing := field.protos != nil || field.hasOption("omitzero") || field.hasOption("omitempty")
		if !present[field.key] && !mayBeMissing {
			return fmt.Errorf("a stored %v lacks %q and has the undeclared %.64q; declare both, or tag the first omitzero",
				kind, field.key, undeclared)
		}
	}
	return nil
}
