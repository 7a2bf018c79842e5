package crdtmesh

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	// batchedFrom is the number of the call that opens the shared stream. Earlier calls are separate gRPC calls,
	// because opening the stream costs as much as several calls.
	batchedFrom = 8
	// callsUntilRetry is the number of separate calls after which a stream that could not be opened is tried again. The
	// node may have been upgraded by then.
	callsUntilRetry = 1_000

	// batchedSizeMax is the largest request that is batched. A larger request would delay the other calls on the stream.
	batchedSizeMax = 1 << 20
	// headSizeMax limits a requestHead, so that the 65,535 heads of a stream stay below the node's limit of 32 MiB.
	headSizeMax = 448
)

// restFields lists the methods that are batched, each with the fields of its request that vary between calls for one key.
var restFields = map[string][]protowire.Number{
	"crdtmesh.v1.State/Get":           {4, 6}, // after, parts
	"crdtmesh.v1.State/Update":        {2, 6}, // mutations, operation_id
	"crdtmesh.v1.State/Delete":        {},
	"crdtmesh.v1.State/CompareAndSet": {2, 3, 5}, // expected, value, operation_id
	"crdtmesh.v1.State/Swap":          {2, 4},    // value, operation_id
}

// requestHead is a method with the serialized fields that many of its requests share. The node parses it only once.
type requestHead struct{ method, fields string }

// splitRequest is a serialized request in two parts; see Head in proto/crdtmesh/v1/shortcuts.proto.
type splitRequest struct {
	head    requestHead
	rest    []byte
	mayWait bool // the response may have to wait for other nodes
}

// split serializes a request. It reports false if the request must be a separate gRPC call.
func split(method string, request proto.Message) (splitRequest, bool) {
	varying, isBatched := restFields[method]
	if !isBatched {
		return splitRequest{}, false
	}
	data, err := proto.Marshal(request)
	if err != nil || len(data) > batchedSizeMax {
		return splitRequest{}, false
	}
	var head, rest []byte
	for left := data; len(left) > 0; {
		number, _, size := protowire.ConsumeField(left)
		if slices.Contains(varying, number) {
			rest = append(rest, left[:size]...)
		} else {
			head = append(head, left[:size]...)
		}
		left = left[size:]
	}
	if len(head) > headSizeMax {
		head, rest = nil, data
	}
	return splitRequest{requestHead{method, string(head)}, rest, mayWait(request)}, true
}

// mayWait reports whether a request needs a majority, or the changes that a session has seen at other nodes.
func mayWait(request proto.Message) bool {
	if read, isRead := request.(*wire.GetStateRequest); isRead && len(read.GetAfter()) > 0 {
		return true
	}
	leveled, hasLevel := request.(interface{ GetLevel() wire.Level })
	return !hasLevel || leveled.GetLevel() == wire.Level_LEVEL_MAJORITY
}

// batching decides when the state operations of a connection share a stream, which costs the node a tenth as much.
type batching struct {
	mutex    sync.Mutex
	current  *multiplex
	open     []*multiplex // current, and retired streams that still have calls in flight
	count    int          // calls since the last stream ended
	isClosed bool
}

// stream returns the stream for the next call, or nil if the call must be a separate gRPC call.
func (b *batching) stream(node *connection) *multiplex {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.current == nil && !b.isClosed {
		if b.count++; b.count >= batchedFrom {
			b.current, b.count = openMultiplex(node, b.forget), 0
			b.open = append(b.open, b.current)
		}
	}
	return b.current
}

func (b *batching) forget(ended *multiplex, wasOpen bool) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.open = slices.DeleteFunc(b.open, func(other *multiplex) bool { return other == ended })
	if b.current == ended {
		b.current = nil
		if !wasOpen {
			b.count = -callsUntilRetry
		}
	}
}

// renew makes further calls use a new stream. Calls in flight still get their responses.
func (b *batching) renew() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.current != nil {
		b.current.retire()
	}
	b.current, b.count = nil, 0
}

// close ends all streams. Calls in flight fail.
func (b *batching) close() {
	b.mutex.Lock()
	open := slices.Clone(b.open)
	b.isClosed = true
	b.mutex.Unlock()
	for _, stream := range open {
		stream.stop()
		<-stream.ended
	}
}

// batched makes one call, on the connection's shared stream if possible. The context must have a deadline.
func batched[Q, A any](ctx context.Context, c *connection, method string, request *Q) (*A, error) {
	if parts, isBatched := split(method, any(request).(proto.Message)); isBatched {
		if stream := c.batching.stream(c); stream != nil {
			data, err := stream.do(ctx, parts)
			if !errors.Is(err, errNotMultiplexed) {
				return parsed[A](data, err)
			}
		}
	}
	return unary[Q, A](ctx, c, method, request)
}

func parsed[A any](data []byte, err error) (*A, error) {
	if err != nil {
		return nil, err
	}
	response := new(A)
	if err := proto.Unmarshal(data, any(response).(proto.Message)); err != nil {
		return nil, maybeApplied("unreadable_answer", "the node's response can't be read: %v", err)
	}
	return response, nil
}
