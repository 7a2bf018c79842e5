package crdtmesh

import (
	"reflect"
	"strings"
	"testing"
)

func TestAValueThatFitsNoTypeIsShownAsItIs(t *testing.T) {
	found, err := As[[]string]([]any{"milk", int64(7)})
	if found != nil || err == nil || !strings.Contains(err.Error(), `got ["milk",7]`) {
		t.Errorf("expected an error that shows the value, got %v, %v", found, err)
	}
}

func TestBytesAreReadAsBytesAndAsAny(t *testing.T) {
	typeURL, payload, err := encodePayload([]byte("milk"))
	if err != nil {
		t.Fatal(err)
	}
	var whole []byte
	var anything any
	var text string
	if err := decodePayload(typeURL, payload, &whole); err != nil || string(whole) != "milk" {
		t.Errorf("expected bytes, got %q, %v", whole, err)
	}
	if err := decodePayload(typeURL, payload, &anything); err != nil || !reflect.DeepEqual(anything, whole) {
		t.Errorf("expected bytes, got %v, %v", anything, err)
	}
	if err := decodePayload(typeURL, payload, &text); err == nil || !strings.Contains(err.Error(), "expected a string, got a google.protobuf.BytesValue") {
		t.Errorf("expected an error that names both types, got %v", err)
	}
}

func TestStateSharesNoBytesWithItsHandler(t *testing.T) {
	state := LWWMap[[]byte]()
	buffer := []byte("00")
	state.Put("seats", buffer)
	buffer[0] = '1'
	state.commit()

	edited, _ := state.Get("seats")
	edited[1] = '1'
	state.Put("seats", edited)
	state.rollBack()

	if seats, _ := state.Get("seats"); string(seats) != "00" {
		t.Errorf("expected 00, got %s", seats)
	}
}
