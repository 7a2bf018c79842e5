package crdtmesh

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

func TestHostReportsARefusalThatComesBeforeItsRegistrationIsWritten(t *testing.T) {
	node, path := newFakeNode(t), shortcutThatTakesNoMessages(t)
	const open, hosts = "/crdtmesh.v1.Shortcuts/Open", "/crdtmesh.v1.ActorHost/Connect"
	node.routes.Handle(open, connect.NewUnaryHandlerSimple(open, func(context.Context, *wire.OpenShortcutRequest) (*wire.OpenShortcutResponse, error) {
		return &wire.OpenShortcutResponse{Path: path, Key: "key"}, nil
	}))
	// A pattern with a method takes precedence over the node's own route.
	node.routes.Handle("POST "+hosts, connect.NewBidiStreamHandler(hosts, func(context.Context, *connect.BidiStream[wire.HostBatch, wire.TurnBatch]) error {
		return connect.NewError(connect.CodePermissionDenied, errors.New("this role may not host"))
	}))

	host := &Host{mesh: node.mesh, system: "home"}
	host.life, host.stop = context.WithTimeout(t.Context(), patience)
	defer host.stop()
	if _, err := host.serve(node.mesh.nodes[0]); !errors.Is(err, errRefused) || !strings.Contains(err.Error(), "this role may not host") {
		t.Fatalf("the host reports %v", err)
	}
}

// shortcutThatTakesNoMessages returns the path of a socket that accepts any key. All later writes to it fail.
func shortcutThatTakesNoMessages(t *testing.T) string {
	folder, err := os.MkdirTemp("", "") // the path of t.TempDir is too long for a socket on macOS
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(folder, "streams")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			socket, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			_, _ = readFrame(socket, nil)
			_ = socket.CloseRead()
			_, _ = socket.Write(make([]byte, 4))
			_ = socket.Close()
		}
	}()
	return listener.Addr().String()
}
