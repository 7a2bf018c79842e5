package crdtmesh

import "fmt"

const initEffectsTag = "crdtmesh.init-effects"

// InitEffects makes the node run the calls, jobs and messages that the init action and "resolve" request. Without
// it, such a request fails the actor's calls. The init action runs at each activation, and two nodes may resolve the
// same conflict.
func (a *ActorType[S]) InitEffects() *ActorType[S] {
	a.initEffects = true
	return a
}

// initActionOf returns the action that the node runs at each activation, or "". The names are Spawn's.
func initActionOf(handlers map[string]*handler) string {
	for _, action := range [...]string{"init", "Init", "setup", "Setup"} {
		if handlers[action] != nil {
			return action
		}
	}
	return ""
}

// warnOfInitName warns if an action is the init action although its author may not know that.
func (d *definition) warnOfInitName() {
	if d.initAction != "" && d.initAction != "init" {
		d.warnOfInit("runs by itself at every activation, also after the actor was idle; name it init if that is intended, and otherwise rename it")
	}
}

func (d *definition) warnOfInitWrite() {
	d.warnOfInit("changes a CRDT state, but every node runs it at every activation; read with a default, or seed the data with one call")
}

func (d *definition) warnOfInit(problem string) {
	id := d.declared.GetId()
	warnOnce(fmt.Sprintf("actor %s/%s: the action %s %s", id.GetSystem(), id.GetName(), d.initAction, problem))
}
