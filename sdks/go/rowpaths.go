package crdtmesh

// This file lists the nested fields of a table's struct, so that a node keeps the fields of other releases.

import (
	"reflect"
	"slices"
)

// Types that refer to each other could multiply their paths without bound.
const nestedPathsMax = 4096

// appendNestedPaths appends the paths of the fields below a value of a type. The items of a list add no step, and the
// values of a map add "*". An empty last step marks a field that may be absent. Recursion is followed once.
func appendNestedPaths(paths []string, path string, kind reflect.Type, outer []reflect.Type) []string {
	if len(paths) >= nestedPathsMax || slices.Contains(outer, kind) || hasOwnFormat(kind) {
		return paths
	}
	outer = append(outer, kind)
	switch kind.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return appendNestedPaths(paths, path, kind.Elem(), outer)
	case reflect.Map:
		return appendNestedPaths(paths, path+separator+"*", kind.Elem(), outer)
	case reflect.Struct:
		layout := layoutOf(kind)
		// A message has other keys than its struct, and a fallback carries all undeclared keys itself.
		if layout.fallback != nil || slices.ContainsFunc(layout.fields, func(f jsonField) bool { return len(f.protos) > 0 }) {
			return paths
		}
		for _, field := range layout.fields {
			inner := path + separator + field.key
			if field.hasOption("omitempty") || field.hasOption("omitzero") {
				paths = append(paths, inner+separator)
			} else {
				paths = append(paths, inner)
			}
			paths = appendNestedPaths(paths, inner, field.Type, outer)
		}
	}
	return paths
}
