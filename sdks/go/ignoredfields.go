package crdtmesh

// This file decides whether queued work may run although its argument has unknown fields, as "Ignored fields" in
// sdks/wire.md specifies.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// droppedChars is the length of the hash of the dropped fields.
const droppedChars = 8

// unknownField is the error for a field that the work must wait for.
type unknownField struct{ path, name string }

func (u unknownField) Error() string { return fmt.Sprintf("it has no field %.200q", u.path) }

// unknownFieldOf returns the name of the field that an error is about, or "".
func unknownFieldOf(err error) string {
	var unknown unknownField
	errors.As(err, &unknown)
	return unknown.name
}

// ignoredFields has the names that an operator has given up, and the structs that were read without such a field.
type ignoredFields struct {
	names   []string
	dropped []*record // each precedes the structs within it
}

// check is like refuseUnknown, and remembers the dropped fields.
func (f *ignoredFields) check(typeURL string, payload []byte, value any) error {
	if len(f.names) > 0 {
		f.dropped = incompleteRecords(typeURL, payload, value)
	}
	return refuseUnknown(typeURL, payload, value, f.names...)
}

// hash identifies the paths of the dropped fields. It is empty if there are none.
func (f *ignoredFields) hash() string {
	var paths []string
	for _, each := range f.dropped {
		for _, field := range each.unknown {
			paths = append(paths, each.fullPath()+"."+field.name)
		}
	}
	if len(paths) == 0 {
		return ""
	}
	slices.Sort(paths)
	return digest(paths...)[:droppedChars]
}

// refuseUnknown returns an error if a field that is not ignored was dropped when value was decoded from a payload.
func refuseUnknown(typeURL string, payload []byte, value any, ignored ...string) error {
	for _, each := range incompleteRecords(typeURL, payload, value) {
		for _, field := range each.unknown {
			if !slices.Contains(ignored, field.name) {
				return unknownField{strings.TrimPrefix(each.fullPath()+"."+field.name, "."), field.name}
			}
		}
	}
	return nil
}

// incompleteRecords returns the structs in value that lack a field of the payload.
func incompleteRecords(typeURL string, payload []byte, value any) []*record {
	sent, _ := unwrap(payload)
	if !isJSON(typeURL) || !json.Valid(sent) {
		return nil
	}
	written, err := marshalJSON(value)
	if err != nil {
		return nil // a type that can only be read decides for itself
	}
	records := recordsIn(value, written, parseJSON(sent, 0)).descendants()
	return slices.DeleteFunc(records, func(each *record) bool { return len(each.unknown) == 0 })
}

// putBack returns an encoded argument with the dropped fields, to derive the ID of a nested call or a job from it. An
// earlier attempt may have made the request on the other release. A struct has no identity, so its JSON stands for it.
func (f *ignoredFields) putBack(typeURL string, payload []byte) []byte {
	if len(f.dropped) == 0 || !isJSON(typeURL) {
		return payload
	}
	text, _ := unwrap(payload)
	for _, each := range f.dropped {
		if len(each.written.keys) == 0 {
			continue // "{}" could be any object, or a part of a string
		}
		var whole strings.Builder
		whole.WriteString(strings.TrimSuffix(string(each.written.text), "}"))
		for _, field := range each.unknown {
			whole.WriteString("," + field.String())
		}
		text = bytes.ReplaceAll(text, each.written.text, []byte(whole.String()+"}"))
	}
	return wrap(text)
}
