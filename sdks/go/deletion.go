package crdtmesh

import "fmt"

// Delete deletes this instance if the turn is committed: its state, its record, its timers and its subscriptions. The
// turn's result and effects stay. The next call runs the init action, and creates a new instance.
//
// A retry of this call gets its first result, and never deletes a successor. The operation IDs of earlier calls end
// with the state, so their retries may run again.
//
// A waiting message, a job's reply or a client's schedule creates the instance again, unless its action finds the
// initial state and calls Delete.
//
// Delete panics unless the actor is an instance of a template with a state from [Own].
func (t *Turn) Delete() {
	if cause := t.whyNotDeletable(); cause != "" {
		panic(fmt.Sprintf("actor %s cannot delete itself, because %s", t.self, cause))
	}
	t.deletes = true
}

func (t *Turn) whyNotDeletable() string {
	_, isOpaque := t.definition.newState().(opaqueState)
	switch {
	case t.self.name.parent == "":
		return "it is not an instance of a template"
	case !isOpaque:
		return "it has no single-writer state, as from crdtmesh.Own"
	case t.definition.declared.GetMetadata().GetTags()["crdtmesh.write"] == "local":
		return "it writes its state without a majority"
	case t.action == t.definition.initAction:
		return t.action + " is its init action"
	}
	return ""
}
