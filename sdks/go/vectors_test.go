package crdtmesh

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// data and operation read protobuf's JSON within other JSON.
type data struct{ wire.Data }

func (d *data) UnmarshalJSON(text []byte) error { return protojson.Unmarshal(text, &d.Data) }

type operation struct {
	Name      string  `json:"name"`
	Arguments []*data `json:"arguments"`
}

type vector struct {
	Name, Type string
	Steps      []struct {
		State  *data
		Change *struct{ Added, Removed []*data }
		Parts  json.RawMessage
		Turn   []operation

		Mutations      []operation
		Fails, Refused bool
		Reads          *data
	}
}

func newState(kind string) State {
	switch kind {
	case "PNCounter":
		return PNCounter()
	case "GCounter":
		return GCounter()
	case "ORSet":
		return ORSet[any]()
	case "LWWRegister":
		return LWWRegister[any]()
	case "LWWMap":
		return LWWMap[any]()
	case "PNCounterMap":
		return PNCounterMap()
	case "EWFlag":
		return EWFlag()
	}
	panic(kind)
}

func TestACopyOfAStateDoesWhatThePythonLibraryDoes(t *testing.T) {
	text, err := os.ReadFile("../conformance/types.json")
	vectors := []vector{}
	if err == nil {
		err = json.Unmarshal(text, &vectors)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, vector := range vectors {
		t.Run(vector.Type+" "+vector.Name, func(t *testing.T) {
			state := newState(vector.Type)
			for number, step := range vector.Steps {
				told := []string{}
				switch {
				case step.State != nil:
					err = state.load(&step.State.Data)
				case step.Change != nil:
					err = state.change(plain(step.Change.Added), plain(step.Change.Removed))
				case step.Parts != nil:
					parts := &wire.ChangedParts{}
					if err = protojson.Unmarshal(step.Parts, parts); err == nil {
						err = state.(keyedState).changeKeys(parts)
					}
				default:
					var isRefused bool
					if told, isRefused = run(state, step.Turn, step.Fails); isRefused != step.Refused {
						t.Fatalf("step %d: expected a refusal: %v", number, step.Refused)
					}
				}
				if err != nil {
					t.Fatalf("step %d: %v", number, err)
				}
				expected := []string{}
				for _, each := range step.Mutations {
					expected = append(expected, show(each.Name, plain(each.Arguments)))
				}
				if !reflect.DeepEqual(expected, told) {
					t.Errorf("step %d: expected the mutations %v, got %v", number, expected, told)
				}
				switch state := state.(type) {
				case *Map[any]:
					expectNoRemovedKey[any](t, state)
				case *CounterMap:
					expectNoRemovedKey[int64](t, state)
				}
				if expected, got := reading(&step.Reads.Data), reading(read(state)); expected != got {
					t.Errorf("step %d: expected %s, got %s", number, expected, got)
				}
			}
		})
	}
}

// run runs a turn, and returns the mutations that would be sent to the node.
func run(state State, turn []operation, fails bool) (told []string, isRefused bool) {
	told = []string{}
	defer func() {
		if recover() != nil {
			state.rollBack()
			isRefused = true
		}
	}()
	for _, each := range turn {
		method := reflect.ValueOf(state).MethodByName(strings.ToUpper(each.Name[:1]) + each.Name[1:])
		arguments := []reflect.Value{}
		for i, argument := range each.Arguments {
			value := reflect.New(method.Type().In(i)).Elem()
			if found := fromData(&argument.Data); found != nil {
				value.Set(reflect.ValueOf(found)) // panics for another type, which no program could pass
			}
			arguments = append(arguments, value)
		}
		method.Call(arguments)
		for _, argument := range arguments {
			overwrite(argument.Interface())
		}
	}
	if fails {
		state.rollBack()
		return told, false
	}
	mutations := wire.Mutations{}
	if err := proto.Unmarshal(state.done(), &mutations); err != nil {
		panic(err)
	}
	for _, done := range mutations.GetOperations() {
		told = append(told, show(done.GetName(), done.GetArguments()))
	}
	state.commit()
	return told, false
}

func read(state State) *wire.Data {
	var value any
	switch state := state.(type) {
	case *Counter:
		value = state.Value()
	case *GrowingCounter:
		value = state.Value()
	case *Set[any]:
		value = state.Values()
	case *Register[any]:
		value = state.Value()
	case *Map[any]:
		entries := maps.Collect(state.All())
		value = entries
	case *CounterMap:
		value = maps.Collect(state.All())
	case *Flag:
		value = state.Value()
	}
	defer overwrite(value)
	return proto.Clone(mustHold(value)).(*wire.Data)
}

// overwrite edits a value in place, as a handler may after it has written or read it. No state may change.
func overwrite(value any) {
	switch value := value.(type) {
	case []byte:
		for i := range value {
			value[i]++
		}
	case []any:
		for _, item := range value {
			overwrite(item)
		}
		clear(value)
	case map[string]any:
		for _, item := range value {
			overwrite(item)
		}
		clear(value)
	}
}

// expectNoRemovedKey empties a map in the first iteration of a loop over it, and then rolls that back.
func expectNoRemovedKey[V any](t *testing.T, state interface {
	State
	All() iter.Seq2[string, V]
	Len() int
	Clear()
}) {
	t.Helper()
	defer state.rollBack()
	for key := range state.All() {
		if state.Len() == 0 {
			t.Errorf("expected no further key, got %q", key)
		}
		state.Clear()
	}
}

// reading is a comparable text; elements of a list have no order.
func reading(data *wire.Data) string {
	if data.GetList() == nil {
		return identity(data)
	}
	elements := map[string]bool{}
	for _, element := range data.GetList().GetItems() {
		elements[identity(element)] = true
	}
	return fmt.Sprint(sortedKeys(elements))
}

func show(name string, arguments []*wire.Data) string {
	for _, argument := range arguments {
		name += " " + identity(argument)
	}
	return name
}

func plain(found []*data) []*wire.Data {
	messages := make([]*wire.Data, len(found))
	for i, each := range found {
		messages[i] = &each.Data
	}
	return messages
}
