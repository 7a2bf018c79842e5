package crdtmesh

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

func TestBuiltInGetReturnsTheValueOfACRDT(t *testing.T) {
	data, _ := toData(map[string]int{"north": 2}, 0)
	payload, _ := proto.Marshal(&wire.Value{Type: "LWWMap", Data: data})

	var typed map[string]int
	if err := decodeResult("get", stateType, payload, &typed); err != nil || typed["north"] != 2 {
		t.Errorf("got %v, %v", typed, err)
	}
	var untyped any
	if err := decodeResult("get", stateType, payload, &untyped); err != nil || !reflect.DeepEqual(untyped, fromData(data)) {
		t.Errorf("got %v, %v", untyped, err)
	}
	var other string
	if err := decodeResult("get", stateType, payload, &other); err == nil {
		t.Errorf("a map was read as the text %q", other)
	}
}
