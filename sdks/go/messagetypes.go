package crdtmesh

// This file checks binary protobuf messages. Their fields have numbers and no names, so most types can read any other.

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"
)

// StrictMessages makes a protobuf message unreadable as a type with another full name, in arguments, results, topics,
// states and histories. A call then fails, and durable work waits for a host that can read it. Without this option, the
// message is read by its field numbers, with one warning.
func StrictMessages() ConnectOption { return func(o *options) { o.hasStrictMessages = true } }

// decode is like decodePayload, but checks the type of a message.
func (m *Mesh) decode(typeURL string, payload []byte, target any) error {
	if err := m.checkMessageType(typeURL, target); err != nil {
		return err
	}
	return decodePayload(typeURL, payload, target)
}

// checkMessageType warns if target would read a message of another type, or with StrictMessages returns an error.
func (m *Mesh) checkMessageType(typeURL string, target any) error {
	wanted := binaryMessageAt(typeURL, target)
	if wanted == nil || string(proto.MessageName(wanted)) == typeNameOf(typeURL) {
		return nil
	}
	mismatch := fmt.Errorf("expected a %s, got a %.200s", proto.MessageName(wanted), typeNameOf(typeURL))
	if m.hasStrictMessages {
		return mismatch
	}
	warnOnce(mismatch.Error() + ", and read it by its field numbers; pass StrictMessages() to Connect to refuse it")
	return nil
}

// binaryMessageAt returns the message in the variable that target points to. The result is nil if that variable has
// another type, or if the payload is not binary.
func binaryMessageAt(typeURL string, target any) proto.Message {
	if isNothing(typeURL) || isJSON(typeURL) {
		return nil
	}
	variable := reflect.ValueOf(target).Elem()
	if variable.Kind() != reflect.Pointer || !isMessage(variable.Type().Elem()) {
		return nil
	}
	return variable.Interface().(proto.Message)
}

// warnOfNewFields warns if durable work was decoded into a message that lacks one of its fields. The work must not
// wait, because a reader may keep older classes on purpose, or the field may have been removed.
func warnOfNewFields(typeURL string, payload []byte, target any) {
	message := binaryMessageAt(typeURL, target)
	if message == nil {
		return
	}
	known := message.ProtoReflect().New().Interface()
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(payload, known)
	if err == nil && proto.Size(known) != proto.Size(message) {
		warnOnce(fmt.Sprintf("durable work runs without a field that this release's %s lacks; "+
			"deploy the readers of a new field before its writers", proto.MessageName(message)))
	}
}
