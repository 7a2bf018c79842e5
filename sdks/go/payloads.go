package crdtmesh

import (
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	jsonType  = "type.googleapis.com/spawn.JSONType"
	bytesType = "type.googleapis.com/google.protobuf.BytesValue"
	stateType = "type.googleapis.com/crdtmesh.v1.Value"
)

// encodePayload returns the type URL and bytes of an argument or result. nil is no payload, []byte and protobuf
// messages keep their own encoding, and everything else becomes JSON.
func encodePayload(value any) (string, []byte, error) {
	switch found := value.(type) {
	case nil:
		return "", nil, nil
	case []byte:
		return bytesType, wrap(found), nil
	case proto.Message:
		data, err := proto.Marshal(found)
		return "type.googleapis.com/" + string(found.ProtoReflect().Descriptor().FullName()), data, err
	}
	payload, err := encodeJSON(value)
	return jsonType, payload, err
}

// decodePayload decodes an argument or result into target. Without a payload, target is unchanged.
func decodePayload(typeURL string, payload []byte, target any) error {
	if isNothing(typeURL) {
		return nil
	}
	if isJSON(typeURL) {
		text, err := jsonIn(payload)
		if err != nil || len(text) == 0 {
			return err
		}
		return unmarshalJSON(text, target)
	}
	name := typeNameOf(typeURL)
	if message, isMessage := target.(proto.Message); isMessage && message.ProtoReflect().IsValid() && string(proto.MessageName(message)) == name {
		return proto.Unmarshal(payload, message)
	}
	if found := reflect.ValueOf(target).Elem(); found.Kind() == reflect.Pointer {
		if message, isMessage := reflect.New(found.Type().Elem()).Interface().(proto.Message); isMessage {
			if wanted := string(proto.MessageName(message)); wanted != name { // by its field numbers, most types would read it
				return fmt.Errorf("expected a %s, got a %.200s", wanted, name)
			}
			found.Set(reflect.ValueOf(message))
			return proto.Unmarshal(payload, message)
		}
	}
	if typeURL == bytesType {
		content, err := unwrap(payload)
		switch target := target.(type) {
		case *[]byte:
			*target = content
			return err
		case *any:
			*target = content
			return err
		}
	}
	return fmt.Errorf("expected a %v, got a %s", reflect.TypeOf(target).Elem(), name)
}

// decodeState decodes the value of a CRDT, which the built-in action get has sent, as [As] does.
func decodeState(_ string, payload []byte, target any) error {
	var value wire.Value
	if err := proto.Unmarshal(payload, &value); err != nil {
		return err
	}
	state, place := fromData(value.GetData()), reflect.ValueOf(target).Elem()
	if state != nil && reflect.TypeOf(state).AssignableTo(place.Type()) {
		place.Set(reflect.ValueOf(state))
		return nil
	}
	return readStored(state, place)
}

func typeNameOf(typeURL string) string { return typeURL[strings.LastIndexByte(typeURL, '/')+1:] }

func isNothing(typeURL string) bool { return typeURL == "" || strings.HasSuffix(typeURL, ".Noop") }

func isJSON(typeURL string) bool {
	return typeURL == jsonType || strings.HasSuffix(typeURL, "JSONType")
}

// wrap makes the message whose only field, number 1, is the content.
func wrap(content []byte) []byte {
	if len(content) == 0 {
		return nil
	}
	return protowire.AppendBytes(protowire.AppendTag(make([]byte, 0, len(content)+6), 1, protowire.BytesType), content)
}

func unwrap(data []byte) ([]byte, error) { return bytesField(data, 1) }

func bytesField(data []byte, wanted protowire.Number) ([]byte, error) {
	var content []byte
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeTag(data)
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		data = data[size:]
		if number == wanted && kind == protowire.BytesType {
			content, size = protowire.ConsumeBytes(data)
		} else {
			size = protowire.ConsumeFieldValue(number, kind, data)
		}
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		data = data[size:]
	}
	return content, nil
}
