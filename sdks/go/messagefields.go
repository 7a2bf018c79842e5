package crdtmesh

// This file describes the fields of generated protobuf messages. It presents a message of the Opaque API, whose fields
// are hidden from encoding/json, as its equivalent of the Open Struct API.

import (
	"reflect"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// hiddenPrefix precedes the Go name of each field in the Opaque API.
	hiddenPrefix = "xxx_hidden_"
	// internalPrefix begins the names of the Opaque API's bookkeeping fields, which are exported but hold no data.
	internalPrefix = "XXX_"
)

// protoField is a field as its .proto file declares it.
type protoField struct {
	protoreflect.FieldDescriptor
	kind    reflect.Type // the Go type of its value
	wrapper reflect.Type // the struct that holds it in its oneof, or nil
}

// memberName returns the key of a oneof's member in the JSON of its wrapper.
func (f protoField) memberName() string { return f.wrapper.Field(0).Name }

// isMessage reports whether a type is a generated message, and not just a struct that embeds one.
func isMessage(kind reflect.Type) bool {
	return kind.Kind() == reflect.Struct && kind.NumField() > 0 && kind.Field(0).Type.Name() == "MessageState" &&
		reflect.PointerTo(kind).Implements(messageType)
}

func asMessage(value reflect.Value) protoreflect.Message {
	return addressOf(value).Interface().(proto.Message).ProtoReflect()
}

// addressOf returns a pointer to a value, or to a copy if the value has no address.
func addressOf(value reflect.Value) reflect.Value {
	if value.CanAddr() {
		return value.Addr()
	}
	pointer := reflect.New(value.Type())
	pointer.Elem().Set(value)
	return pointer
}

// messageField describes a field of a message's struct. It returns false if the field is not a part of the JSON.
func messageField(owner reflect.Type, field reflect.StructField) (jsonField, bool) {
	scratch := reflect.New(owner).Elem()
	message := asMessage(scratch)
	made := jsonField{StructField: field}
	if name := field.Tag.Get("protobuf_oneof"); name != "" {
		made.key = strings.TrimPrefix(field.Name, hiddenPrefix)
		members := message.Descriptor().Oneofs().ByName(protoreflect.Name(name)).Fields()
		for i := range members.Len() {
			message.Set(members.Get(i), message.NewField(members.Get(i))) // no public API lists the wrappers
			wrapper := concrete(scratch.FieldByName(field.Name)).Type()
			made.protos = append(made.protos, protoField{members.Get(i), wrapper.Field(0).Type, wrapper})
		}
	} else if number, err := strconv.Atoi(at(strings.Split(field.Tag.Get("protobuf"), ","), 1)); err == nil {
		declared := protoField{FieldDescriptor: message.Descriptor().Fields().ByNumber(protoreflect.FieldNumber(number))}
		declared.kind = field.Type
		if field.Type.Kind() == reflect.Pointer && !isStruct(field.Type) {
			declared.kind = field.Type.Elem()
		}
		made.key = string(declared.Name())
		made.protos = []protoField{declared}
	} else {
		return made, false
	}
	if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); key != "" { // tools can edit the generated tags
		made.key = key
	}
	return made, field.Tag.Get("json") != "-"
}

func (f jsonField) isOneof() bool { return f.protos != nil && f.protos[0].wrapper != nil }

func (f jsonField) isHidden() bool { return f.protos != nil && !f.IsExported() }

// ownerIndex returns the path to the struct that declares a field. It is empty unless that struct is embedded.
func ownerIndex(field reflect.StructField) []int { return field.Index[:len(field.Index)-1] }

// hiddenPart returns the value that a hidden field of a struct would have in the Open Struct API. It returns false if
// encoding/json would omit that field.
func hiddenPart(value reflect.Value, field jsonField) (reflect.Value, bool) {
	message := asMessage(concrete(value.FieldByIndex(ownerIndex(field.StructField))))
	for _, declared := range field.protos {
		if !message.Has(declared.FieldDescriptor) {
			continue
		}
		part := goValue(message.Get(declared.FieldDescriptor), declared.kind)
		if !field.isOneof() {
			return part, true
		}
		wrapper := reflect.New(declared.wrapper).Elem()
		wrapper.Field(0).Set(part)
		return wrapper, true
	}
	return reflect.Zero(field.Type), field.isOneof()
}

// goValue converts the value of a field to its Go type. Messages are shared, not copied.
func goValue(value protoreflect.Value, kind reflect.Type) reflect.Value {
	switch held := value.Interface().(type) {
	case protoreflect.Message:
		return reflect.ValueOf(held.Interface())
	case protoreflect.List:
		items := reflect.MakeSlice(kind, held.Len(), held.Len())
		for i := range held.Len() {
			items.Index(i).Set(goValue(held.Get(i), kind.Elem()))
		}
		return items
	case protoreflect.Map:
		items := reflect.MakeMap(kind)
		for key, item := range held.Range {
			items.SetMapIndex(reflect.ValueOf(key.Interface()), goValue(item, kind.Elem()))
		}
		return items
	case []byte:
		return reflect.ValueOf(append([]byte{}, held...)) // nil would be written as null, which means absent
	}
	return reflect.ValueOf(value.Interface()).Convert(kind)
}

// protoValue is the inverse of goValue. empty is a new value of the field, which it may fill and return.
func protoValue(value reflect.Value, empty protoreflect.Value) protoreflect.Value {
	switch held := empty.Interface().(type) {
	case protoreflect.Message:
		if !value.IsNil() {
			return protoreflect.ValueOfMessage(asMessage(value.Elem()))
		}
	case protoreflect.List:
		for _, item := range value.Seq2() {
			held.Append(protoValue(item, held.NewElement()))
		}
	case protoreflect.Map:
		for key, item := range value.Seq2() {
			held.Set(protoreflect.ValueOf(key.Interface()).MapKey(), protoValue(item, held.NewValue()))
		}
	default:
		return protoreflect.ValueOf(value.Convert(reflect.TypeOf(held)).Interface())
	}
	return empty
}
