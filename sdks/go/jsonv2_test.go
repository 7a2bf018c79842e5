package crdtmesh

// This file covers what encoding/json has taken from encoding/json/v2.

import (
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestArgumentOrResultThatIsNotUTF8IsRefused(t *testing.T) {
	for _, value := range []any{"caf\xe9", cartLine{Item: "caf\xe9"}, map[string]int{"caf\xe9": 1}} {
		if _, err := encodeJSON(value); !strings.Contains(fmt.Sprint(err), "not UTF-8") {
			t.Errorf("%#v: got %v", value, err)
		}
	}
	if _, err := encodeJSON("caf\ufffd"); err != nil {
		t.Errorf("expected the replacement character itself to pass, got %v", err)
	}
}

type streamedCents struct{ cents int }

func (s streamedCents) MarshalJSONTo(encoder *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(encoder, map[string]int{"cents": s.cents})
}

func (s *streamedCents) UnmarshalJSONFrom(decoder *jsontext.Decoder) error {
	var fields map[string]int
	err := jsonv2.UnmarshalDecode(decoder, &fields)
	s.cents = fields["cents"] + 100*fields["euros"]
	return err
}

func TestStateMayHoldTypesWithStreamingMethods(t *testing.T) {
	type till struct{ Cash streamedCents }
	found, err := runTurn(jsonType, `{"Cash":{"euros":2}}`, func(state *till) { state.Cash.cents++ })
	if expected := `{"Cash":{"cents":201}}`; expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

type appendedCode struct{ Number int }

func (a appendedCode) AppendText(text []byte) ([]byte, error) { return fmt.Append(text, a.Number), nil }

func TestSchemaFollowsTheNewerMethods(t *testing.T) {
	for kind, expected := range map[reflect.Type]string{
		reflect.TypeFor[streamedCents](): "map[]", reflect.TypeFor[appendedCode](): "map[type:string]",
	} {
		if found := fmt.Sprint(definitions{map[reflect.Type]string{}, map[string]any{}}.of(kind)); expected != found {
			t.Errorf("%v: expected %s, got %s", kind, expected, found)
		}
	}
}

func TestUnknownFieldsSurviveWithinAStructWithTheEmbedOption(t *testing.T) {
	type order struct {
		Cart oldCart `json:",embed"`
	}
	const stored = `{"lines":[{"item":"milk","count":1}],"saved":{"7":{"item":"tea","count":1,"note":"hot"}},"gift":true}`
	found, err := runTurn(jsonType, stored, func(state *order) { state.Cart.Lines = nil })
	if expected := `{"saved":{"7":{"item":"tea","count":1,"note":"hot"}},"gift":true}`; expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

func TestUnexportedFieldWithinAStructWithTheEmbedOptionIsRefused(t *testing.T) {
	type chain struct {
		Next *chain `json:",embed"`
		Line struct {
			Item   string
			hidden int
		} `json:",embed"`
	}
	if _, err := runTurn(jsonType, `{}`, func(state *chain) { state.Line.hidden = 1 }); !strings.Contains(fmt.Sprint(err), "hidden") {
		t.Errorf("expected an error that names the field, got %v", err)
	}
}
