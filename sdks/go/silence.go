package crdtmesh

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"example.com/crdtmesh/internal/wire"
)

const (
	// Silence is counted in ticks, so that a pause of this process does not count. A probe is sent after quietTicks
	// without a response, and may take probeTicks. A pause of 1.2 s is therefore always tolerated, and a silent node is
	// left within 1.8 s.
	silenceTick = 200 * time.Millisecond
	quietTicks  = 2
	probeTicks  = 6

	// A probe may be stuck behind a large message, so after this many of its ticks it is repeated on a new connection.
	redialTicks = 2

	// A client that only watches probes less often, because a node may have thousands of such clients.
	watchingTicks = 15

	otherProbeTimeout = time.Second
)

var errSilent = errors.New("the node stopped answering")

// silenceDetector detects that the client's node has fallen silent while another node responds.
//
// A slow handler looks like a silent node, so the detector asks the node itself with a probe. Leaving a node makes the
// outcome of its calls in flight unknown. The client therefore stays unless another node responds, because the cause may
// be its own network or a stalled machine.
type silenceDetector struct {
	mesh      *Mesh
	node      *connection
	responses atomic.Uint64
	inFlight  atomic.Int64 // unary calls
	watches   atomic.Int64
	abandoned context.Context // ends when the client has left the node as silent
	abandon   context.CancelFunc
}

func newSilenceDetector(mesh *Mesh, node *connection) *silenceDetector {
	detector := &silenceDetector{mesh: mesh, node: node}
	detector.abandoned, detector.abandon = context.WithCancel(context.Background())
	return detector
}

// observedClient counts each piece of a response as a response, so that a node whose large reply is still arriving does
// not look silent.
type observedClient struct {
	client *http.Client
	node   *connection
}

func (c *connection) observed() observedClient { return observedClient{c.http.Load(), c} }

func (c observedClient) Do(request *http.Request) (*http.Response, error) {
	response, err := c.client.Do(request)
	if err == nil {
		response.Body = observedBody{response.Body, c.node}
	}
	return response, err
}

type observedBody struct {
	io.ReadCloser
	node *connection
}

func (b observedBody) Read(buffer []byte) (int, error) {
	count, err := b.ReadCloser.Read(buffer)
	if detector := b.node.silence.Load(); detector != nil && count > 0 {
		detector.responses.Add(1)
	}
	return count, err
}

// waitForReplacement waits until the node is silent, and returns a node that responds. It returns nil if the context
// ends first, or if there is no other node.
func (d *silenceDetector) waitForReplacement(ctx context.Context) *connection {
	for ticks, watching := 0, 0; ctx.Err() == nil && len(d.mesh.nodes) > 1; {
		before := d.responses.Load()
		pause(ctx, silenceTick)
		if d.responses.Load() != before {
			ticks, watching = 0, 0
		} else if d.inFlight.Load() > 0 || d.mesh.calls.awaitsNode() {
			ticks++
		} else if d.watches.Load() > 0 {
			watching++
		}
		if ticks == quietTicks || watching == watchingTicks {
			if other := d.probe(ctx); other != nil {
				return other
			}
			ticks, watching = 0, 0
		}
	}
	return nil
}

// probe returns another node that responds, or nil if the client's node responds in time or no other node does.
func (d *silenceDetector) probe(ctx context.Context) *connection {
	before := d.responses.Load()
	unanswered, end := context.WithCancel(ctx)
	defer end()
	go func() {
		defer end()
		responds(unanswered, d.node)
	}()
	go func() {
		pause(unanswered, redialTicks*silenceTick)
		if unanswered.Err() == nil && respondsOnNewConnection(unanswered, d.node) {
			end()
		}
	}()
	for range probeTicks {
		pause(unanswered, silenceTick)
	}
	isSilent := func() bool { return unanswered.Err() == nil && d.responses.Load() == before }
	for other := d.mesh.after(d.node); other != d.node && isSilent(); other = d.mesh.after(other) {
		inTime, cancel := context.WithTimeout(unanswered, otherProbeTimeout)
		isAlive := responds(inTime, other)
		cancel()
		if isAlive && isSilent() {
			return other
		}
	}
	return nil
}

// responds makes a request that every client may make. An HTTP/2 ping would be answered even by a node that hangs.
func responds(ctx context.Context, node *connection) bool {
	_, err := unary[wire.MembersRequest, wire.MembersResponse](ctx, node, "crdtmesh.v1.Cluster/Members", &wire.MembersRequest{})
	return err == nil
}

func respondsOnNewConnection(ctx context.Context, node *connection) bool {
	client := node.open()
	client.Transport.(*http.Transport).DisableKeepAlives = true // the connection ends with its only request
	fresh := &connection{address: node.address, url: node.url}
	fresh.credentials.Store(node.credentials.Load())
	fresh.http.Store(client)
	return responds(ctx, fresh)
}

// followWatched is like followAt, but fails with a transient error if the client leaves the node as silent.
func followWatched[Q, A any](ctx context.Context, node *connection, method string, request *Q, take func(*A) bool) error {
	detector := node.silence.Load()
	// A subscription alone is no reason to leave a node that may only be paused, because it would miss messages.
	if method == "crdtmesh.v1.State/Watch" || method == "crdtmesh.v1.Streams/Follow" {
		detector.watches.Add(1)
		defer detector.watches.Add(-1)
	}
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(detector.abandoned, cancel)()
	err := followAt(watched, node, method, request, take)
	if err != nil && watched.Err() != nil && ctx.Err() == nil {
		return notApplied("connection_lost", "%v", errSilent)
	}
	return err
}

// askWatched makes a unary call at the connected node. If the client leaves that node as silent, the call fails with an
// error that wraps errSilent.
func askWatched[Q, A any](ctx context.Context, node *connection, method string, request *Q) (*A, error) {
	detector := node.silence.Load()
	detector.inFlight.Add(1)
	defer detector.inFlight.Add(-1)
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(detector.abandoned, cancel)()
	answer, err := batched[Q, A](watched, node, method, request)
	if err == nil {
		detector.responses.Add(1)
	} else if watched.Err() != nil && ctx.Err() == nil && CodeOf(err) == "cancelled" {
		return nil, &Error{Code: "connection_lost", Outcome: Unknown, Message: errSilent.Error(), cause: errSilent}
	}
	return answer, err
}
