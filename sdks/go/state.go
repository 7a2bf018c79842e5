package crdtmesh

import (
	"context"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// Entry is one replicated state, as the node that was asked holds it.
type Entry struct {
	// Type is "ORSet", "PNCounter", ...
	Type string
	// Value is what the state reads as: nil, bool, int64, *big.Int, float64, string, []byte, []any or map[string]any. [As] makes a
	// type of yours of it.
	Value any
}

// Operation is one operation of a data type; see [Op].
type Operation struct {
	name      string
	arguments []any
}

// Op is an operation such as Op("add", "milk"); docs/reference/types has those of each type.
func Op(name string, arguments ...any) Operation { return Operation{name, arguments} }

// Key names an entry of a system; that of an actor's state is the actor's name.
type Key struct {
	mesh   *Mesh
	system string
	key    string
	node   *connection // that agreed values are written at; nil for the one that the client is connected to
}

// State names an entry.
func (m *Mesh) State(system, key string) Key { return Key{mesh: m, system: system, key: key} }

// Of says that the entry is the state of an instance of a template.
func (k Key) Of(template string) Key {
	k.key = template + "\x1f" + k.key
	return k
}

type stateTerms struct {
	session     *Session
	operationID string
	level       wire.Level
	ttl         *uint64
}

// StateOption is an option of reads and updates of state.
type StateOption func(*stateTerms)

// In makes the call a part of a session.
func In(session *Session) StateOption { return func(t *stateTerms) { t.session = session } }

// Once makes a retry of an update safe: what was done under an id is not done again. Retry at the same node, within ten minutes.
func Once(operationID string) StateOption {
	return func(t *stateTerms) { t.operationID = operationID }
}

// AtMajority reads from a majority of the nodes, or waits until a majority has the update on disk.
func AtMajority() StateOption { return func(t *stateTerms) { t.level = wire.Level_LEVEL_MAJORITY } }

// For lets the entry live for so long from now, or longer if it does already; 0: it does not expire.
func For(ttl time.Duration) StateOption {
	milliseconds := uint64(max(ttl, 0).Milliseconds())
	return func(t *stateTerms) { t.ttl = &milliseconds }
}

func termsOf(options []StateOption) stateTerms {
	chosen := stateTerms{}
	for _, choose := range options {
		choose(&chosen)
	}
	return chosen
}

// ask makes a unary call at the node that is connected.
func ask[Q, A any](ctx context.Context, mesh *Mesh, method string, request *Q) (*A, error) {
	return askAt[Q, A](ctx, mesh, nil, method, request)
}

// leavingPause is how long the stream to a node that shuts down may take to go on to the next one.
const leavingPause = 20 * time.Millisecond

// askAt makes a unary call at a node; nil for the one that is connected. What that refuses since it shuts down goes to the next one.
func askAt[Q, A any](ctx context.Context, mesh *Mesh, node *connection, method string, request *Q) (*A, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	for isNamed := node != nil; ; {
		if !isNamed {
			found, err := mesh.node(ctx)
			if err != nil {
				return nil, err
			}
			node = found
		}
		if ctx.Err() != nil {
			return nil, contextError(ctx.Err(), false)
		}
		answer, err := unary[Q, A](ctx, node, method, request)
		if isNamed || !mesh.calls.hasOther || CodeOf(err) != "draining" || MayHaveHappened(err) {
			return answer, err
		}
		select {
		case <-time.After(leavingPause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// Get reads the entry; nil if there is none. The type may be "" at the node's own level when only one exists under the key.
func (k Key) Get(ctx context.Context, typeName string, options ...StateOption) (*Entry, error) {
	chosen := termsOf(options)
	before := chosen.session.tokens(k.system)
	found, err := ask[wire.GetStateRequest, wire.GetStateResponse](ctx, k.mesh, "crdtmesh.v1.State/Get", &wire.GetStateRequest{
		Key: k.of(typeName), Level: chosen.level, After: before, WithoutToken: chosen.session == nil,
	})
	if err != nil {
		return nil, err
	}
	chosen.session.saw(k.system, found.GetToken(), before, true)
	if !found.GetFound() {
		return nil, nil
	}
	return entryOf(found.GetValue()), nil
}

// Update does operations on the entry as one event: all take effect, or none. It returns what the entry reads as afterwards.
func (k Key) Update(ctx context.Context, typeName string, operations []Operation, options ...StateOption) (*Entry, error) {
	chosen := termsOf(options)
	mutations := &wire.Mutations{}
	for _, operation := range operations {
		done := &wire.Operation{Name: operation.name}
		for _, argument := range operation.arguments {
			data, err := toData(argument, 0)
			if err != nil {
				return nil, notApplied("invalid_operation", "%s: %v", operation.name, err)
			}
			done.Arguments = append(done.Arguments, data)
		}
		mutations.Operations = append(mutations.Operations, done)
	}
	before := chosen.session.tokens(k.system)
	found, err := ask[wire.UpdateStateRequest, wire.UpdateStateResponse](ctx, k.mesh, "crdtmesh.v1.State/Update", &wire.UpdateStateRequest{
		Key: k.of(typeName), Mutations: mutations, Level: chosen.level, OperationId: chosen.operationID,
		TtlMs: chosen.ttl, WithoutToken: chosen.session == nil,
	})
	if err != nil {
		return nil, chosen.session.failed(k.system, err)
	}
	chosen.session.saw(k.system, found.GetToken(), before, false)
	return entryOf(found.GetValue()), nil
}

// Delete removes the entry, as far as the node has seen it, and reports whether there was one. What others do at the same time survives.
func (k Key) Delete(ctx context.Context, typeName string, options ...StateOption) (bool, error) {
	chosen := termsOf(options)
	before := chosen.session.tokens(k.system)
	found, err := ask[wire.DeleteStateRequest, wire.DeleteStateResponse](ctx, k.mesh, "crdtmesh.v1.State/Delete", &wire.DeleteStateRequest{
		Key: k.of(typeName), Level: chosen.level, WithoutToken: chosen.session == nil,
	})
	if err != nil {
		return false, chosen.session.failed(k.system, err)
	}
	chosen.session.saw(k.system, found.GetToken(), before, false)
	return found.GetFound(), nil
}

func (k Key) of(typeName string) *wire.StateKey {
	return &wire.StateKey{System: k.system, Key: k.key, Type: typeName}
}

func entryOf(value *wire.Value) *Entry {
	return &Entry{Type: value.GetType(), Value: fromData(value.GetData())}
}
