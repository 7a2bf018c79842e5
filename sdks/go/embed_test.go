package crdtmesh

// This file covers the tags that give a struct other keys than its fields' names.

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"example.com/crdtmesh/internal/testpb/opaque"
)

// shelf has a fallback of the type F.
type shelf[F any] struct {
	Name string `json:"name"`
	Rest F      `json:",embed"`
}

type (
	lineMap = map[string]cartLine
	// Shelves has methods, which encoding/json ignores in a fallback.
	Shelves  map[string]cartLine
	Lines    map[string]cartLine
	textKey  string
	plainKey string
)

func (Shelves) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

func (k textKey) MarshalText() ([]byte, error) { return []byte(k), nil }

const notedTea = `{"item":"tea","count":1,"note":"hot"}`

// tagged returns a struct type with the field Rest.
func tagged[F any](tag string) reflect.Type {
	return reflect.StructOf([]reflect.StructField{
		{Name: "Name", Type: reflect.TypeFor[string](), Tag: `json:"name"`},
		{Name: "Rest", Type: reflect.TypeFor[F](), Tag: reflect.StructTag(fmt.Sprintf("json:%q", tag))},
	})
}

// keepsEntries checks a type with a fallback, whose entries read the JSON entry. unknown is the path of its unknown field.
func keepsEntries[T any](entry, unknown string, remove func(*T)) func(*testing.T) {
	return func(t *testing.T) {
		type state struct {
			Shelf T
			Turns int
		}
		// The keys resemble an id, the name of the fallback, and each other.
		kept := `"name":"a","ID":$,"Rest":$,"iD":$`
		stored := strings.ReplaceAll(`{"Shelf":{`+kept+`,"id":$},"Turns":0}`, "$", entry)
		expectEdit(t, strings.Replace(stored, `"Turns":0`, `"Turns":1`, 1), stored, func(s *state) { s.Turns++ })
		expectEdit(t, strings.ReplaceAll(`{"Shelf":{`+kept+`},"Turns":0}`, "$", entry), stored, func(s *state) { remove(&s.Shelf) })

		_, err := readQueued[T](`{"name":"a","b":` + entry + `}`)
		if found, _ := err.(unknownField); unknown != found.path || unknown == "" && err != nil {
			t.Errorf("expected the unknown field %q in an argument, got %v", unknown, err)
		}
		if schema := schemaOf(reflect.TypeFor[T]()); !strings.Contains(schema, `"additionalProperties"`) ||
			!strings.Contains(schema, `"properties":{"name":{"type":"string"}},"required":["name"]`) {
			t.Errorf("expected a schema with one field and additional properties, got %s", schema)
		}
	}
}

func TestEntriesOfAFallbackKeepUnknownFieldsAndStayDeleted(t *testing.T) {
	type withOptions struct {
		Name string  `json:"name"`
		Rest lineMap `json:",omitempty,embed,string"`
	}
	type anonymous struct {
		Name  string `json:"name"`
		Lines `json:",embed"`
	}
	type within struct {
		Inner *shelf[lineMap] `json:",embed,omitzero"`
	}
	type outermost struct {
		shelf[object]
		Outer lineMap `json:",embed"`
	}
	const note = `["b"].note`
	for name, check := range map[string]func(*testing.T){
		"structs":     keepsEntries(notedTea, note, func(s *shelf[lineMap]) { delete(s.Rest, "id") }),
		"pointers":    keepsEntries(notedTea, note, func(s *shelf[map[string]*cartLine]) { delete(s.Rest, "id") }),
		"slices":      keepsEntries("["+notedTea+"]", `["b"][0].note`, func(s *shelf[map[string][]cartLine]) { delete(s.Rest, "id") }),
		"fallbacks":   keepsEntries(`{"name":"b","c":`+notedTea+"}", `["b"]["c"].note`, func(s *shelf[map[string]shelf[lineMap]]) { delete(s.Rest, "id") }),
		"any":         keepsEntries(`{"note":"hot"}`, "", func(s *shelf[object]) { delete(s.Rest, "id") }),
		"map pointer": keepsEntries(notedTea, note, func(s *shelf[*lineMap]) { delete(*s.Rest, "id") }),
		"named key":   keepsEntries(notedTea, note, func(s *shelf[map[plainKey]cartLine]) { delete(s.Rest, "id") }),
		"methods":     keepsEntries(notedTea, note, func(s *shelf[Shelves]) { delete(s.Rest, "id") }),
		"options":     keepsEntries(notedTea, note, func(s *withOptions) { delete(s.Rest, "id") }),
		"anonymous":   keepsEntries(notedTea, note, func(s *anonymous) { delete(s.Lines, "id") }),
		"within":      keepsEntries(notedTea, note, func(s *within) { delete(s.Inner.Rest, "id") }),
		"outermost":   keepsEntries(notedTea, note, func(s *outermost) { delete(s.Outer, "id") }),
		"raw":         keepsEntries(notedTea, "", func(s *shelf[jsontext.Value]) { removeID(&s.Rest) }),
		"raw pointer": keepsEntries(notedTea, "", func(s *shelf[*jsontext.Value]) { removeID(s.Rest) }),
	} {
		t.Run(name, check)
	}
}

func removeID(raw *jsontext.Value) {
	var entries map[string]jsontext.Value
	_ = json.Unmarshal(*raw, &entries)
	delete(entries, "id")
	*raw, _ = json.Marshal(entries)
}

func TestUnknownFieldsFollowAnEditedOrMovedEntry(t *testing.T) {
	expectEdit(t, `{"name":"","a":{"item":"tea","count":2,"note":"hot"}}`, `{"a":`+notedTea+`}`,
		func(s *shelf[map[string]*cartLine]) { s.Rest["a"].Count++ })
	expectEdit(t, `{"name":"","b":`+notedTea+`}`, `{"a":`+notedTea+`}`,
		func(s *shelf[lineMap]) { s.Rest = lineMap{"b": s.Rest["a"]} })
	const twoCases = `{"item":"tea","count":1,"ITEM":"jam"}`
	expectEdit(t, `{"name":"b","a":`+twoCases+`}`, `{"a":`+twoCases+`}`, func(s *shelf[lineMap]) { s.Name = "b" })
}

func TestEntriesDoNotIdentifyTheirStruct(t *testing.T) {
	type bin struct {
		Line   cartLine
		Labels map[string]string `json:",embed"`
	}
	expectEdit(t, `{"Bin":{"Line":`+notedTea+`}}`, `{"Bin":{"Line":`+notedTea+`,"a":"b","c":"d","id":"e"}}`,
		func(s *struct{ Bin bin }) { clear(s.Bin.Labels) })
}

func TestEntriesKeepTheirTypes(t *testing.T) {
	stored, expected := object{"kilos": 2.0, "image": []byte{1}, "more": object{"count": 1 << 60}}, object{"name": "a"}
	for key, value := range stored {
		expected[key] = value
	}
	expectValue(t, expected, editRegister(stored, func(s *shelf[object]) { s.Name = "a" }))
	expectValue(t, expected, editRegister(stored, func(s *shelf[jsontext.Value]) { s.Name = "a" }))
	expectValue(t, object{"name": "", "a": 2.0}, fromData(mustHold(shelf[map[string]float64]{Rest: map[string]float64{"a": 2}})))

	read, err := readQueued[shelf[object]](`{"large":9007199254740993,"small":1}`)
	if expected := (object{"large": int64(9007199254740993), "small": 1.0}); !reflect.DeepEqual(expected, read.Rest) {
		t.Errorf("expected %v, got %#v, %v", expected, read.Rest, err)
	}
}

func TestEntriesMayBeMessages(t *testing.T) {
	const expected = `{"name":"b","XXX_a":{"PayMethod":{"CardName":"visa"},"tip":1}}`
	found, err := runTurn(jsonType, `{"XXX_a":{"cardName":"visa","tip":1}}`, func(s *shelf[*map[string]*opaque.Payment]) { s.Name = "b" })
	if !isSameJSON([]byte(expected), []byte(found)) {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

func TestMessageMayHaveTheEmbedOption(t *testing.T) {
	type order struct {
		Payment *opaque.Payment `json:",embed"`
		Rest    object          `json:",embed"`
	}
	const expected = `{"id":"b","PayMethod":{"CardName":"a"},"tip":1}`
	if found, err := runTurn(jsonType, `{"cardName":"a","tip":1}`, func(o *order) { o.Payment.SetId("b") }); expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

func TestZeroEntryIsAPartOfTheLikeness(t *testing.T) {
	argument, next := shelf[map[string]int]{Rest: map[string]int{"a": 0}}, call{}
	next.typeURL, next.payload, _ = encodePayload(argument)
	expectEqual(t, `{"a": 0}`, maskedArgument(argument, &next))
}

func TestFieldsAreThoseThatEncodingJSONWrites(t *testing.T) {
	type left struct{ Same, Tagged, Deep int }
	type right struct {
		Same  int
		Other string `json:"Tagged"`
	}
	type rivals struct {
		Left  left  `json:",embed"`
		Right right `json:",embed"`
		Deep  string
	}
	type linePointer *cartLine
	for _, kind := range []reflect.Type{
		tagged[cartLine](",embed,omitempty"), tagged[cartLine](",string,embed"), tagged[cartLine]("line,embed"),
		tagged[cartLine](",inline"), tagged[lineMap](",unknown"), tagged[lineMap]("lines,embed"), tagged[lineMap](",embed"),
		tagged[map[int]cartLine](",embed"), tagged[map[textKey]int](",embed"), tagged[map[json.Number]int](",embed"),
		tagged[[]cartLine](",embed"), tagged[any](",embed"), tagged[**cartLine](",embed"), tagged[linePointer](",embed"),
		tagged[int]("it's"), tagged[int]("'a,b'"), tagged[int]("-,"), tagged[int]("-"), tagged[int]("a b"), tagged[int]("name"),
		reflect.TypeFor[rivals](),
	} {
		text, err := json.Marshal(reflect.New(kind).Interface())
		if err != nil {
			t.Fatal(err)
		}
		expected, found := object{}, object{}
		_ = json.Unmarshal(text, &expected)
		for key, part := range partsOf(reflect.New(kind).Elem()) {
			text, _ := json.Marshal(part.Interface())
			found[key] = untypedJSON(wrap(text))
		}
		if fmt.Sprint(expected) != fmt.Sprint(found) {
			t.Errorf("%v: expected %v, got %v", kind, expected, found)
		}
	}
}

func TestKeyInAnotherCaseIsUnknownToAStrictField(t *testing.T) {
	type order struct {
		Line  cartLine `json:",case:strict"`
		Items []int    `json:",omitempty,case:strict"`
		Loose int      `json:"my_count,case:ignore"`
	}
	expectEdit(t, `{"Line":{"item":"","count":0},"my_count":2,"items":null,"line":`+notedTea+`,"myCount":5}`,
		`{"items":null,"line":`+notedTea+`,"MY_COUNT":1,"myCount":5}`, func(o *order) { o.Loose++ })
	_, err := readQueued[order](`{"line":{}}`)
	expectEqual(t, "line", unknownFieldOf(err))
}

func TestFieldThatAnotherHidesInGoKeepsUnknownFieldsAndItsStoredForm(t *testing.T) {
	type base struct {
		Line  *cartLine `json:"first,omitempty"`
		Kilos float64   `json:"gross"`
	}
	type order struct {
		base
		Line, Kilos int
	}
	const stored = `{"first":` + notedTea + `,"gross":2,"Line":0,"Kilos":0}`
	expectEdit(t, strings.Replace(stored, `"Line":0`, `"Line":1`, 1), stored, func(o *order) { o.Line++ })
	expectValue(t, object{"gross": 2, "Line": 0, "Kilos": 0}, fromData(mustHold(order{base: base{Kilos: 2}})))
}

func TestEntriesThatCannotBeReadBackAreRefused(t *testing.T) {
	type two struct {
		First  object `json:",embed"`
		Second object `json:",embed"`
	}
	for expected, value := range map[string]any{
		`"name" of Rest would be read into the field Name`: shelf[object]{Rest: object{"name": 1}},
		`"NAME" of Rest would be read into the field Name`: shelf[lineMap]{Rest: lineMap{"NAME": {}}},
		`"Name" of Rest would be read into the field Name`: []any{shelf[jsontext.Value]{Rest: []byte(` {"Name":1}`)}},
		"the field Second would be lost":                   two{Second: object{"a": 1}},
		"unsupported `format` tag option":                  reflect.New(tagged[[]byte](",format:hex")).Interface(),
	} {
		_, asState := storableJSON(&value)
		_, asArgument := encodeJSON(value)
		if !strings.Contains(fmt.Sprint(asState), expected) || !strings.Contains(fmt.Sprint(asArgument), expected) {
			t.Errorf("expected %s, got %v and %v", expected, asState, asArgument)
		}
	}
	if _, err := newRowFormat(reflect.TypeFor[shelf[object]](), TableOptions{Key: "name"}); !strings.Contains(fmt.Sprint(err), "Rest") {
		t.Errorf("expected a table to refuse the field Rest, got %v", err)
	}
}

func TestUntypedArgumentIsNotSearchedItemByItemForFallbacks(t *testing.T) {
	var argument []any
	for i := range 200 {
		argument = append(argument, object{"count": i, "tags": []any{"a", 1.5}})
	}
	marshaled := testing.AllocsPerRun(3, func() { _, _ = marshalJSON(argument) })
	if encoded := testing.AllocsPerRun(3, func() { _, _ = encodeJSON(argument) }); encoded > 1.3*marshaled {
		t.Errorf("expected about %v allocations, got %v", marshaled, encoded)
	}
	if _, err := encodeJSON(append(argument, object{"shelf": shelf[object]{Rest: object{"name": 1}}})); err == nil {
		t.Error("expected a refusal of the entry with a field's key")
	}
}
