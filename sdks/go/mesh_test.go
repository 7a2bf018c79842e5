package crdtmesh

import (
	"context"
	"crypto/x509"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestConnectReportsAnUntrustedCertificateBeforeItsDeadline(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.EnableHTTP2, server.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()

	_, err := Connect(ctx, At("tls:"+server.Listener.Addr().String()), WithToken("token", x509.NewCertPool()))

	if ctx.Err() != nil || CodeOf(err) != "not_connected" || MayHaveHappened(err) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v; the context: %v", err, ctx.Err())
	}
}

func TestCallsOfAClosedClientFailBeforeTheirDeadline(t *testing.T) {
	for name, use := range map[string]func(context.Context, *Mesh) error{
		"call": func(ctx context.Context, mesh *Mesh) error {
			_, err := Call[any](ctx, mesh.Actor("home", "visits"), "count", nil)
			return err
		},
		"job": func(ctx context.Context, mesh *Mesh) error { return mesh.Job("j").Cancel(ctx) },
		"lock": func(ctx context.Context, mesh *Mesh) error {
			_, _, err := (&lock{entry: mesh.State("home", "lock/l"), ttl: time.Minute}).take(ctx, newLockQueue(mesh.State("home", "lock/l"), "me"))
			return err
		},
		"lock that is held": func(ctx context.Context, mesh *Mesh) error {
			newLockQueue(mesh.State("home", "lock/l"), "me").waitForTurn(ctx)
			return errClosed
		},
	} {
		mesh := &Mesh{calls: newCalls(false), stopped: make(chan struct{})}
		mesh.life, mesh.stop = context.WithCancel(t.Context())
		close(mesh.stopped)
		mesh.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		began := time.Now()
		if err := use(ctx, mesh); time.Since(began) > 2*time.Second || CodeOf(err) != "not_connected" {
			t.Errorf("%s: got %v after %v", name, err, time.Since(began))
		}
		cancel()
	}
}
