package crdtmesh

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// versionedJSONType is the type URL of a state that has passed a number of upcasters.
const versionedJSONType = "v%d.state.crdtmesh/spawn.JSONType"

// unreadable is the error for a state or argument that this release cannot read. Queued work waits for one that can.
type unreadable struct{ error }

func (u unreadable) Unwrap() error { return u.error }

// invalidArgument is the cause of an unreadable error for the turn's own argument.
type invalidArgument struct{ error }

func (i invalidArgument) Unwrap() error { return i.error }

// Upcaster migrates a stored state by changing its JSON object in place. Numbers are of the type [json.Number].
type Upcaster func(stored map[string]any) error

// Upcast declares the migrations of an [Own] state, oldest first:
//
//	card.Upcast(func(stored map[string]any) error {
//		stored["holder"] = stored["name"]
//		delete(stored, "name")
//		return nil
//	})
//
// When it is read, the actor's state goes through the upcasters that it has not passed yet. The result is stored
// with the next change, and hosts with fewer upcasters then refuse it. Add an upcaster for each migration, and never
// remove one. If an upcaster fails, so does the turn, and the state is unchanged.
func (a *ActorType[S]) Upcast(upcasters ...Upcaster) *ActorType[S] {
	newState := a.newState
	if _, isOpaque := State(newState()).(opaqueState); !isOpaque {
		a.refuse("actor %s: Upcast is for states of Own", a.name)
		return a
	}
	a.newState = func() S {
		state := newState()
		State(state).(opaqueState).addUpcasters(upcasters)
		return state
	}
	return a
}

func stateTypeURL(version int) string {
	if version == 0 {
		return jsonType
	}
	return fmt.Sprintf(versionedJSONType, version)
}

// migrated returns a stored state after the upcasters that it has not passed yet.
func migrated(typeURL string, text []byte, upcasters []Upcaster) ([]byte, error) {
	if _, path, _ := strings.Cut(typeURL, ".state.crdtmesh/"); strings.Contains(path, "/") {
		return nil, errors.New("a Python release has migrated classes within the state")
	}
	var version uint
	if _, err := fmt.Sscanf(typeURL, versionedJSONType, &version); err != nil {
		version = 0
	}
	if version > uint(len(upcasters)) {
		return nil, fmt.Errorf("a later release has migrated the state to version %d, and this one has version %d", version, len(upcasters))
	}
	for _, upcast := range upcasters[version:] {
		var err error
		if text, err = upcast.apply(text); err != nil {
			return nil, fmt.Errorf("the upcaster failed: %w", err)
		}
	}
	return text, nil
}

func (upcast Upcaster) apply(text []byte) (_ []byte, err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	var stored map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&stored); err != nil {
		return nil, err
	}
	if err := upcast(stored); err != nil {
		return nil, err
	}
	return json.Marshal(stored)
}
