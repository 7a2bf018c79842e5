package crdtmesh

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// patience is how long a test waits for something that must happen.
const patience = 15 * time.Second

// fakeNode is a node on another machine (it offers no shortcuts) whose streams a test drives by hand.
type fakeNode struct {
	*httptest.Server
	routes    *http.ServeMux
	mesh      *Mesh
	calls     chan *connect.BidiStream[wire.CallBatch, wire.ReplyBatch]
	hosts     chan *connect.BidiStream[wire.HostBatch, wire.TurnBatch]
	consumers chan *connect.BidiStream[wire.ConsumeBatch, wire.KeptMessage]
}

func newFakeNode(t *testing.T) *fakeNode {
	node := startFakeNode(t, Version)
	var err error
	if node.mesh, err = Connect(t.Context(), At(node.Listener.Addr().String())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		node.die()
		node.mesh.Close()
	})
	return node
}

// startFakeNode starts a node that has no client yet.
func startFakeNode(t *testing.T, version string) *fakeNode {
	routes := http.NewServeMux()
	const probe = "/crdtmesh.v1.Actors/Probe"
	routes.Handle(probe, connect.NewUnaryHandlerSimple(probe, func(context.Context, *wire.ProbeRequest) (*wire.ProbeResponse, error) {
		return &wire.ProbeResponse{Version: version}, nil
	}))
	node := &fakeNode{
		Server:    httptest.NewUnstartedServer(routes),
		routes:    routes,
		calls:     streamsOf[wire.CallBatch, wire.ReplyBatch](routes, "/crdtmesh.v1.Actors/InvokeStream"),
		hosts:     streamsOf[wire.HostBatch, wire.TurnBatch](routes, "/crdtmesh.v1.ActorHost/Connect"),
		consumers: streamsOf[wire.ConsumeBatch, wire.KeptMessage](routes, "/crdtmesh.v1.Actors/Consume"),
	}
	node.Config.Protocols = new(http.Protocols)
	node.Config.Protocols.SetUnencryptedHTTP2(true)
	node.Start()
	t.Cleanup(node.die)
	return node
}

func (n *fakeNode) die() { _ = n.Config.Close() }

// streamsOf returns the calls of a method. Each stays open until its client cancels it.
func streamsOf[Q, A any](routes *http.ServeMux, method string) chan *connect.BidiStream[Q, A] {
	streams := make(chan *connect.BidiStream[Q, A], 16)
	routes.Handle(method, connect.NewBidiStreamHandler(method, func(ctx context.Context, stream *connect.BidiStream[Q, A]) error {
		streams <- stream
		<-ctx.Done()
		return nil
	}))
	return streams
}

// serve hosts an actor, and gives it one turn of the action "do" for each extra.
func (n *fakeNode) serve(t *testing.T, actor Hosted, extras ...*wire.TurnExtra) (*Host, *connect.BidiStream[wire.HostBatch, wire.TurnBatch]) {
	batch := &wire.TurnBatch{Extras: extras, Bindings: bindingsOfWork()}
	batch.Registered = &wire.RegistrationResponse{Status: &wire.RequestStatus{Status: wire.Status_OK}}
	for _, extra := range extras {
		batch.Turn, batch.Actor, batch.Action = append(batch.Turn, extra.Turn), append(batch.Actor, 1), append(batch.Action, 1)
	}
	accepted := make(chan *connect.BidiStream[wire.HostBatch, wire.TurnBatch], 1)
	go func() {
		stream := <-n.hosts
		_ = stream.Send(batch)
		accepted <- stream
	}()
	host, err := n.mesh.Serve(t.Context(), "home", actor)
	if err != nil {
		t.Fatal(err)
	}
	return host, <-accepted
}

func bindingsOfWork() []*wire.Binding {
	return []*wire.Binding{
		{Handle: 1, Target: &wire.Binding_Actor{Actor: &wire.ActorId{System: "home", Name: "work"}}},
		{Handle: 1, Target: &wire.Binding_Action{Action: "do"}},
	}
}

// inBackground starts work, and returns a function that fails the test unless the work ends soon.
func inBackground(t *testing.T, name string, work func()) (wait func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		work()
	}()
	return func() {
		t.Helper()
		select {
		case <-ended:
		case <-time.After(patience):
			t.Fatalf("%s does not end", name)
		}
	}
}

// settle gives the client time to block in its next read.
func settle() { time.Sleep(100 * time.Millisecond) }
