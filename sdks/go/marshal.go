package crdtmesh

// A protobuf message in a state or a struct is written in its Go form: the JSON that encoding/json makes of the Open
// Struct API, such as {"amount_cents":950,"Method":{"Card":"visa"}}. This must not change to protobuf's JSON mapping,
// because earlier hosts, upcasters, SQL queries and the ids of nested calls all depend on it.

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// marshalJSON is like json.Marshal, but also writes the fields of messages of the Opaque API.
func marshalJSON(value any) ([]byte, error) {
	text, err := json.Marshal(value)
	if err != nil || value == nil || !contentsOf(reflect.TypeOf(value)).hiddenFields {
		return text, err
	}
	if checkParts(reflect.ValueOf(value), findHiddenFields) == nil {
		return text, nil
	}
	return withHiddenFields(reflect.ValueOf(value), parseJSON(text, 0))
}

var errHasHiddenFields = errors.New("the value has hidden fields")

// findHiddenFields ends checkParts at the first message of the Opaque API.
func findHiddenFields(value reflect.Value) error {
	if !contentsOf(value.Type()).hiddenFields {
		return errSkipParts
	}
	if hasHiddenFields(value.Type()) {
		return errHasHiddenFields
	}
	return nil
}

func hasHiddenFields(kind reflect.Type) bool {
	return kind.Kind() == reflect.Struct && slices.ContainsFunc(jsonFields(kind), jsonField.isHidden)
}

// withHiddenFields completes the JSON that encoding/json has written for a value.
func withHiddenFields(value reflect.Value, written *jsonNode) ([]byte, error) {
	value = concrete(value)
	if !value.IsValid() || !contentsOf(value.Type()).hiddenFields || hasOwnFormat(value.Type()) {
		return written.text, nil
	}
	if hasHiddenFields(value.Type()) {
		return openObject(value, written)
	}
	var completed []splice
	for key, part := range partsOf(value) {
		if child := written.child(key); child != nil {
			text, err := withHiddenFields(part, child)
			if err != nil {
				return nil, err
			}
			completed = append(completed, splice{child.start - written.start, child.end() - written.start, string(text)})
		}
	}
	return spliced(written.text, completed), nil
}

// openObject returns the Go form of a message of the Opaque API, or of a struct that embeds one.
func openObject(value reflect.Value, written *jsonNode) ([]byte, error) {
	parts := maps.Collect(partsOf(value))
	var members []member
	for _, field := range jsonFields(value.Type()) {
		if part, isSet := parts[field.key]; isSet && field.isHidden() {
			text, err := marshalJSON(part.Interface())
			if err != nil {
				return nil, err
			}
			members = append(members, member{field.key, string(text)})
		}
	}
	for _, key := range written.keys {
		if !strings.HasPrefix(key, internalPrefix) {
			text, err := withHiddenFields(parts[key], written.child(key))
			if err != nil {
				return nil, err
			}
			members = append(members, member{key, string(text)})
		}
	}
	return objectText(members...), nil
}

func objectText(members ...member) []byte {
	texts := make([]string, len(members))
	for i, each := range members {
		texts[i] = each.String()
	}
	return []byte("{" + strings.Join(texts, ",") + "}")
}
