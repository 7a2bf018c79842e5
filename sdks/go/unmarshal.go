package crdtmesh

// This file reads JSON into values that hold protobuf messages. Each field of a message may have its Go form (see
// marshal.go) or protobuf's JSON mapping. The Go form is tried first, so whatever encoding/json reads keeps its meaning.

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	textUnmarshalerType = reflect.TypeFor[encoding.TextUnmarshaler]()
	// mapping reads protobuf's JSON. It must not discard unknown names, because that includes those of enum values.
	mapping = protojson.UnmarshalOptions{AllowPartial: true}
)

// unmarshalJSON is like unmarshalExact, but also reads oneofs, the Opaque API and protobuf's JSON mapping.
func unmarshalJSON(text []byte, target any) error {
	pointer := reflect.ValueOf(target)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() || !contentsOf(pointer.Type()).messages || !json.Valid(text) {
		return unmarshalExact(text, target)
	}
	return readValue(parseJSON(text, 0), pointer.Elem())
}

// readValue descends to the messages in a target, and leaves everything else, including mismatches, to encoding/json.
func readValue(node *jsonNode, target reflect.Value) error {
	switch kind := target.Type(); {
	case node.isNull() || !contentsOf(kind).messages || readsItself(kind):
	case kind.Kind() == reflect.Pointer:
		return readValue(node, allocated(target))
	case hasSpecialMapping(kind, node):
		return mapping.Unmarshal(node.text, asMessage(target).Interface())
	case kind.Kind() == reflect.Struct && node.isObject():
		return readStruct(node, target)
	case kind.Kind() == reflect.Map && node.isObject():
		return readMap(node, target)
	case (kind.Kind() == reflect.Slice || kind.Kind() == reflect.Array) && node.text[0] == '[':
		return readList(node, target)
	}
	return unmarshalExact(node.text, target.Addr().Interface())
}

func readsItself(kind reflect.Type) bool {
	return readsJSON(kind) || pointerImplements(kind, textUnmarshalerType)
}

// allocated follows a pointer, which it sets first if it is nil. It returns any other value unchanged.
func allocated(value reflect.Value) reflect.Value {
	if value.Kind() == reflect.Pointer && value.IsNil() && value.CanSet() {
		value.Set(reflect.New(value.Type().Elem()))
	}
	return reflect.Indirect(value)
}

func readList(node *jsonNode, target reflect.Value) error {
	target.SetZero()
	if target.Kind() == reflect.Slice {
		target.Set(reflect.MakeSlice(target.Type(), len(node.keys), len(node.keys)))
	}
	for i, key := range node.keys[:min(len(node.keys), target.Len())] {
		if err := readValue(node.child(key), target.Index(i)); err != nil {
			return errorAt(key, err)
		}
	}
	return nil
}

func readMap(node *jsonNode, target reflect.Value) error {
	if target.IsNil() {
		target.Set(reflect.MakeMap(target.Type()))
	}
	keysType := reflect.MapOf(target.Type().Key(), reflect.TypeFor[bool]())
	for _, key := range node.keys {
		parsed := reflect.New(keysType) // only encoding/json knows all its rules for keys
		if err := json.Unmarshal(objectText(member{key, "true"}), parsed.Interface()); err != nil {
			return err
		}
		item := reflect.New(target.Type().Elem()).Elem()
		if err := readValue(node.child(key), item); err != nil {
			return errorAt(key, err)
		}
		target.SetMapIndex(parsed.Elem().MapKeys()[0], item)
	}
	return nil
}

func readStruct(node *jsonNode, target reflect.Value) error {
	node, err := withGoNames(target.Type(), node)
	if err != nil {
		return err
	}
	var plain []member
	for _, key := range node.keys {
		field, isDeclared := fieldNamed(target.Type(), key)
		if isDeclared && (field.protos != nil || field.IsExported() && contentsOf(field.Type).messages) {
			if err := readField(node.child(key), target, field); err != nil {
				return errorAt(key, err)
			}
		} else if isEntry(target.Type(), key) && contentsOf(entryType(target.Type())).messages {
			if err := readEntry(key, node.child(key), target); err != nil {
				return err
			}
		} else if !isMessage(target.Type()) {
			plain = append(plain, member{key, string(node.child(key).text)})
		}
	}
	if plain == nil {
		return nil
	}
	return unmarshalExact(objectText(plain...), target.Addr().Interface())
}

// allocatedAt applies allocated to each field on a path.
func allocatedAt(value reflect.Value, path []int) (reflect.Value, error) {
	for _, index := range path {
		if value = allocated(value.Field(index)); !value.IsValid() {
			return value, fmt.Errorf("cannot set an embedded pointer to an unexported struct")
		}
	}
	return value, nil
}

// readEntry adds an entry to the fallback map of a struct.
func readEntry(key string, node *jsonNode, owner reflect.Value) error {
	entries, err := allocatedAt(owner, layoutOf(owner.Type()).fallback.Index)
	if err != nil {
		return errorAt(key, err)
	}
	alone := emptyObject()
	alone.put(key, node)
	return readMap(alone, entries)
}

func readField(node *jsonNode, owner reflect.Value, field jsonField) error {
	owner, err := allocatedAt(owner, ownerIndex(field.StructField))
	if err != nil {
		return err
	}
	slot := owner.Field(field.Index[len(field.Index)-1])
	switch {
	case field.protos == nil:
		return readValue(node, slot)
	case field.isOneof():
		return readOneof(node, asMessage(owner), field)
	case node.isNull() && !field.protos[0].holdsNull():
		asMessage(owner).Clear(field.protos[0].FieldDescriptor)
		return nil
	case field.isHidden():
		return field.protos[0].set(node, asMessage(owner))
	}
	_, err = field.protos[0].read(node, asMessage(owner), slot)
	return err
}

// readOneof reads the Go form of a oneof. A member that this release does not declare leaves the oneof unset.
func readOneof(node *jsonNode, message protoreflect.Message, field jsonField) error {
	if !node.isNull() && (!node.isObject() || len(node.keys) > 1) {
		return fmt.Errorf("expected one member of a oneof, got %.64s", node.text)
	}
	for _, declared := range field.protos {
		if child := node.field(declared.memberName()); child != nil {
			return declared.set(child, message)
		}
		message.Clear(declared.FieldDescriptor)
	}
	return nil
}

// set reads a field that only its message can assign.
func (f protoField) set(node *jsonNode, message protoreflect.Message) error {
	value := reflect.New(f.kind).Elem()
	isGoForm, err := f.read(node, message, value)
	if isGoForm && err == nil {
		message.Set(f.FieldDescriptor, protoValue(value, message.NewField(f.FieldDescriptor)))
	}
	return err
}

// read reads a field's Go form into slot, or else its JSON mapping into the message.
func (f protoField) read(node *jsonNode, message protoreflect.Message, slot reflect.Value) (isGoForm bool, err error) {
	needsMapping := f.holdsNull() || f.IsMap() && f.MapKey().Kind() == protoreflect.BoolKind
	if !needsMapping {
		// A nested message has tried both forms for each of its own fields.
		if err := readValue(node, slot); err == nil || contentsOf(f.kind).messages {
			return true, err
		}
	}
	scratch := message.New()
	if err := mapping.Unmarshal(objectText(member{f.JSONName(), string(node.text)}), scratch.Interface()); err != nil {
		return false, err
	}
	message.Clear(f.FieldDescriptor)
	for field, value := range scratch.Range {
		message.Set(field, value)
	}
	return false, nil
}

// holdsNull reports whether null is one of a field's values, and not its absence.
func (f protoField) holdsNull() bool {
	item := f.FieldDescriptor
	if item.IsMap() {
		item = item.MapValue()
	}
	return item.Message() != nil && item.Message().FullName() == "google.protobuf.Value" ||
		item.Enum() != nil && item.Enum().FullName() == "google.protobuf.NullValue"
}

// errorAt adds a key to the path in an error. It cuts the text, which would otherwise be copied whole at each depth.
func errorAt(key string, err error) error { return fmt.Errorf("%.64s: %.500v", key, err) }
