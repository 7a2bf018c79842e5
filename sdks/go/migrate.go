package crdtmesh

// This file has the actions that a host serves for every Own state: the read of an outdated state, and its migration.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

var (
	readActions = []string{"get", "Get", "get_state", "getState", "GetState"}
	// brackets matches a list index or a map key in a path.
	brackets = regexp.MustCompile(`\[("(?:[^"\\]|\\.)*"|[^\[\]]*)\]`)
)

// migration is the argument of the action crdtmesh.migrate.
type migration struct {
	Drop   []string `json:"drop"`
	DryRun bool     `json:"dry_run"`
}

// migrationResult is its result.
type migrationResult struct {
	Changed bool     `json:"changed"`
	Dropped []string `json:"dropped"`
}

// builtIn returns the handler of a built-in action, or nil if the state has no such action.
func builtIn(state State, action string) *handler {
	opaque, isOpaque := state.(opaqueState)
	switch {
	case isOpaque && slices.Contains(readActions, action):
		return &handler{run: func(*task, State) (any, error) { return opaque.shown() }}
	case isOpaque && action == "crdtmesh.migrate":
		return &handler{run: func(turn *task, _ State) (any, error) {
			var request migration
			if err := decodePayload(turn.typeURL, turn.payload, &request); err != nil {
				return nil, err
			}
			return opaque.migrate(request)
		}}
	}
	return nil
}

// stateFormats returns the format of each Own state, by actor. It tells the node and SQL which states are outdated.
func stateFormats(actors map[string]*definition) map[string]string {
	formats := map[string]string{}
	for name, actor := range actors {
		if opaque, isOpaque := actor.newState().(opaqueState); isOpaque {
			formats[name] = opaque.format()
		}
	}
	return formats
}

func (o *Opaque[T]) format() string {
	return fmt.Sprintf(`{"url":%q,"schema":%s}`, stateTypeURL(len(o.upcasters)), schemaOf(reflect.TypeFor[T]()))
}

// whole returns the unchanged state as this release would store it, with its unknown fields.
func (o *Opaque[T]) whole() (json.RawMessage, error) {
	if o.before == nil {
		return o.known, nil
	}
	return withUnknown(o.before, o.spelt, o.Value, o.known)
}

// shown is like whole, but has empty collections for nil ones, as the stored state has.
func (o *Opaque[T]) shown() (json.RawMessage, error) {
	text, err := o.whole()
	if err != nil {
		return nil, err
	}
	return unwrap(payloadOf(&o.Value, text))
}

// migrate makes the running turn store the state in this release's format, unless it has that already.
func (o *Opaque[T]) migrate(request migration) (migrationResult, error) {
	result := migrationResult{Dropped: []string{}}
	if o.before != nil {
		for _, each := range o.before.descendants() {
			each.unknown = slices.DeleteFunc(each.unknown, func(field member) bool {
				path := append(fieldSteps(each.fullPath()), field.name)
				isDropped := slices.ContainsFunc(request.Drop, func(text string) bool { return selects(fieldSteps(text), path) })
				if name := strings.Join(path, "."); isDropped && !slices.Contains(result.Dropped, name) {
					result.Dropped = append(result.Dropped, name)
				}
				return isDropped
			})
		}
	}
	text, err := o.whole()
	if err != nil {
		return result, err
	}
	result.Changed = o.typeURL != stateTypeURL(len(o.upcasters)) || !isSameJSON(text, o.text)
	o.rewritten, o.isUnloaded = nil, true // a dry run has dropped fields from the records too
	if result.Changed && !request.DryRun {
		o.rewritten = text
	}
	return result, nil
}

// fieldSteps splits a path such as lines[0].note into its names.
func fieldSteps(path string) []string {
	steps := strings.Split(brackets.ReplaceAllString(path, ""), ".")
	for i := range steps {
		steps[i] = strings.TrimSpace(steps[i])
	}
	return slices.DeleteFunc(steps, func(step string) bool { return step == "" })
}

// selects reports whether path ends with the last step, and passes through the other steps in their order.
func selects(steps, path []string) bool {
	if len(steps) == 0 || steps[len(steps)-1] != path[len(path)-1] {
		return false
	}
	left := steps[:len(steps)-1]
	for _, name := range path[:len(path)-1] {
		if len(left) > 0 && left[0] == name {
			left = left[1:]
		}
	}
	return len(left) == 0
}

func isSameJSON(a, b []byte) bool {
	parse := func(text []byte) (value any) {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // both were parsed before
		return value
	}
	return reflect.DeepEqual(parse(a), parse(b))
}
