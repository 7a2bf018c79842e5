package crdtmesh

import "example.com/crdtmesh/internal/wire"

// handles assigns numbers to the names that repeat on one stream, in one direction, so that each name is sent once.
type handles struct {
	actors         numbers[actorName]
	actions, types numbers[string]
	bindings       []*wire.Binding
}

// numbers maps the names of one kind to their handles, which start at 1.
type numbers[N comparable] map[N]uint32

func (n *numbers[N]) of(name N) (number uint32, isNew bool) {
	if number = (*n)[name]; number != 0 {
		return number, false
	}
	if *n == nil {
		*n = numbers[N]{}
	}
	number = uint32(len(*n) + 1)
	(*n)[name] = number
	return number, true
}

type actorName struct{ system, name, parent string }

func (n actorName) id() *wire.ActorId {
	return &wire.ActorId{System: n.system, Name: n.name, Parent: n.parent}
}

const handlesMax = 65_535

func (h *handles) ofActor(name actorName) uint32 {
	number, isNew := h.actors.of(name)
	if isNew {
		h.bindings = append(h.bindings, &wire.Binding{Handle: number, Target: &wire.Binding_Actor{Actor: name.id()}})
	}
	return number
}

func (h *handles) ofAction(name string) uint32 {
	number, isNew := h.actions.of(name)
	if isNew {
		h.bindings = append(h.bindings, &wire.Binding{Handle: number, Target: &wire.Binding_Action{Action: name}})
	}
	return number
}

// ofType returns the handle of a type URL, or 0 for an empty URL.
func (h *handles) ofType(url string) uint32 {
	if url == "" {
		return 0
	}
	number, isNew := h.types.of(url)
	if isNew {
		h.bindings = append(h.bindings, &wire.Binding{Handle: number, Target: &wire.Binding_TypeUrl{TypeUrl: url}})
	}
	return number
}

// makeRoom forgets all names if the next batch might run out of handles.
func (h *handles) makeRoom(calls int) {
	if max(len(h.actors), len(h.actions), len(h.types))+calls > handlesMax {
		*h = handles{}
	}
}

// take returns the new bindings (a name with its handle) that the next message must include.
func (h *handles) take() []*wire.Binding {
	bindings := h.bindings
	h.bindings = nil
	return bindings
}
