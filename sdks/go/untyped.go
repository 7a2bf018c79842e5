package crdtmesh

// This file keeps the types of the scalars in a value such as []map[string]any. Such a value is read through JSON, so
// an `any` gets most integers as a float64, and bytes as a string. Programs assert these types, so the read must stay.

import (
	"encoding/base64"
	"encoding/json"
	"reflect"
	"strconv"

	"example.com/crdtmesh/internal/wire"
)

// readsAnyAsJSON reports whether a type without structs holds an `any`, and is not one that fromData returns.
func readsAnyAsJSON(kind reflect.Type) bool {
	switch kind {
	case reflect.TypeFor[any](), reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any]():
		return false
	}
	for range valueDepthMax { // a type may contain itself
		switch kind.Kind() {
		case reflect.Slice, reflect.Array, reflect.Map, reflect.Pointer:
			kind = kind.Elem()
		default:
			return kind.Kind() == reflect.Interface
		}
	}
	return false
}

// readScalar is a scalar as an `any` receives it. Its path has no positions, because the items of a list may move.
type readScalar struct {
	path     string
	identity string
}

// restoreScalars gives the unchanged scalars of an edited value their stored form, if only one form fits.
func restoreScalars(edited, stored *wire.Data) *wire.Data {
	sources := map[readScalar]*wire.Data{}
	visitScalars(stored, "", func(path string, scalar *wire.Data) {
		read := readScalar{path: path, identity: identity(throughJSON(scalar))}
		if other, isTaken := sources[read]; !isTaken {
			sources[read] = scalar
		} else if other != nil && identity(other) != identity(scalar) {
			sources[read] = nil
		}
	})
	visitScalars(edited, "", func(path string, scalar *wire.Data) {
		if source := sources[readScalar{path: path, identity: identity(scalar)}]; source != nil {
			scalar.Kind = source.Kind
		}
	})
	return edited
}

func throughJSON(scalar *wire.Data) *wire.Data {
	switch held := scalar.GetKind().(type) {
	case *wire.Data_Integer, *wire.Data_Number:
		var read any
		if text, err := json.Marshal(fromData(scalar)); err == nil && unmarshalExact(text, &read) == nil {
			return mustHold(read)
		}
	case *wire.Data_Binary:
		return mustHold(base64.StdEncoding.EncodeToString(held.Binary))
	}
	return scalar
}

func visitScalars(data *wire.Data, path string, visit func(path string, scalar *wire.Data)) {
	switch held := data.GetKind().(type) {
	case *wire.Data_List:
		for _, item := range held.List.GetItems() {
			visitScalars(item, path+"[]", visit)
		}
	case *wire.Data_Map:
		for key, item := range held.Map.GetEntries() {
			visitScalars(item, path+strconv.Quote(key), visit)
		}
	case *wire.Data_Integer, *wire.Data_Number, *wire.Data_Text, *wire.Data_Binary:
		visit(path, data)
	}
}
