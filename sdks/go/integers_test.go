package crdtmesh

import (
	"math/big"
	"reflect"
	"testing"
)

func TestAnyKeepsTheDigitsOfALargeInteger(t *testing.T) {
	type holder struct {
		Lists map[string]struct{ Items []any }
		One   *any
	}
	for text, expected := range map[string]any{
		"7": 7.0, "9007199254740992": float64(1 << 53), "-9007199254740992": float64(-1 << 53), "0.12345678901234566": 0.12345678901234566,
		"9007199254740993": int64(1<<53 + 1), "-9223372036854775808": int64(-1 << 63),
		"18446744073709551616": new(big.Int).Lsh(big.NewInt(1), 64), "100000000000000000000": 1e20,
		`"9007199254740993"`: "9007199254740993",
	} {
		rest := `"Lists":{"a":{"Items":[{"b":` + text + `}]}},"One":`
		stored, err := runTurn(jsonType, "{"+rest+text+"}", func(found *holder) {
			if !reflect.DeepEqual([]any{object{"b": expected}}, found.Lists["a"].Items) || !reflect.DeepEqual(expected, *found.One) {
				t.Errorf("%s: expected a %T, got %#v and %#v", text, expected, found.Lists, *found.One)
			}
			found.One = nil
		})
		expectEqual(t, nil, err)
		expectEqual(t, "{"+rest+"null}", stored)
	}
}

func TestAnyInACRDTKeepsALargeInteger(t *testing.T) {
	expectReadBack(t, struct{ ID any }{int64(1<<53 + 1)})
	expectReadBack(t, []map[string]any{{"id": int64(1<<53 + 1)}})
}

func TestRefusalKeepsALargeInteger(t *testing.T) {
	refused := new(Error).refused(`{"reason":"taken","values":{"id":9007199254740993}}`)
	expectEqual(t, map[string]any{"id": int64(1<<53 + 1)}, refused.Values)
}
