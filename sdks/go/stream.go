package crdtmesh

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// stream carries messages both ways. One goroutine sends, one receives.
type stream[Q, A any] interface {
	// send returns an error that wraps [io.EOF] if the node has ended the stream. receive then returns the reason.
	send(message *Q) error
	// receive returns the next message, which is valid until the next call of receive.
	receive() (*A, error)
	// endSending half-closes the stream.
	endSending() error
}

// bufferKeptMax is the largest buffer that is reused, so that one large message does not pin memory.
const bufferKeptMax = 1 << 20

// openStream opens a bidirectional stream, which ends with its context. On the node's own machine, the messages bypass
// gRPC at a tenth of the cost; see proto/crdtmesh/v1/shortcuts.proto. Each of flags is sent as a header.
func openStream[Q, A any](ctx context.Context, c *connection, method string, flags ...string) (stream[Q, A], error) {
	key, socket, err := c.shortcut(ctx)
	if err != nil {
		return nil, err
	}
	call := bidiStream[Q, A](ctx, c, method)
	for _, flag := range flags {
		call.RequestHeader().Set(flag, "true")
	}
	if socket != nil {
		call.RequestHeader().Set("crdtmesh-shortcut", key)
		context.AfterFunc(ctx, func() { _ = socket.Close() })
	}
	if err := call.Send(nil); err != nil { // sends only the headers
		if socket != nil {
			_ = socket.Close()
		}
		return nil, err
	}
	if socket == nil {
		return remoteStream[Q, A]{call}, nil
	}
	local := &localStream[Q, A]{socket: socket, reader: bufio.NewReaderSize(socket, 64<<10), ended: make(chan struct{})}
	go func() {
		defer close(local.ended)
		_, local.end = call.Receive()
		_ = socket.SetReadDeadline(time.Now().Add(lastMessages)) // a node that refuses the call leaves the socket open
	}()
	return local, nil
}

type remoteStream[Q, A any] struct {
	call *connect.BidiStreamForClient[Q, A]
}

func (s remoteStream[Q, A]) send(message *Q) error { return s.call.Send(message) }
func (s remoteStream[Q, A]) receive() (*A, error)  { return s.call.Receive() }
func (s remoteStream[Q, A]) endSending() error     { return s.call.CloseRequest() }

// localStream carries its messages on a Unix socket, each prefixed with its length in four bytes.
type localStream[Q, A any] struct {
	socket *net.UnixConn
	reader *bufio.Reader

	toSend, received []byte // reused buffers
	message          A      // the last message received

	ended chan struct{} // closed when the call has ended
	end   error         // how it ended
}

// lastMessages is the time allowed for reading the messages that the node wrote before the call ended.
const lastMessages = time.Second

func (s *localStream[Q, A]) send(message *Q) error {
	data, err := proto.MarshalOptions{}.MarshalAppend(append(s.toSend[:0], 0, 0, 0, 0), any(message).(proto.Message))
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(data, uint32(len(data)-4))
	if cap(data) <= bufferKeptMax {
		s.toSend = data
	}
	if _, err = s.socket.Write(data); err != nil {
		return fmt.Errorf("%w: %w", io.EOF, err)
	}
	return nil
}

func (s *localStream[Q, A]) receive() (*A, error) {
	data, err := readFrame(s.reader, s.received)
	if err != nil {
		<-s.ended
		return nil, s.end
	}
	if cap(data) <= bufferKeptMax {
		s.received = data
	}
	reuse(&s.message)
	return &s.message, proto.UnmarshalOptions{Merge: true}.Unmarshal(data, any(&s.message).(proto.Message))
}

func (s *localStream[Q, A]) endSending() error { return s.socket.CloseWrite() }

// readFrame reads a message into a buffer, or into another one if it doesn't fit.
func readFrame(reader io.Reader, buffer []byte) ([]byte, error) {
	header := slices.Grow(buffer[:0], 4)[:4]
	if _, err := io.ReadFull(reader, header); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header)
	if size > sentBytesMax {
		return nil, errors.New("a message exceeds the size limit")
	}
	data := slices.Grow(header[:0], int(size))[:size]
	_, err := io.ReadFull(reader, data)
	return data, err
}

// shortcut connects to the node's Unix socket for one stream. It returns no socket if the stream must use gRPC, and an
// error if the node is unreachable.
func (c *connection) shortcut(ctx context.Context) (string, *net.UnixConn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	offer, err := unary[wire.OpenShortcutRequest, wire.OpenShortcutResponse](ctx, c, "crdtmesh.v1.Shortcuts/Open", &wire.OpenShortcutRequest{})
	if code := CodeOf(err); code == "not_connected" || code == "connection_lost" || code == "timeout" {
		return "", nil, err
	}
	if offer.GetPath() == "" {
		return "", nil, nil
	}
	found, err := (&net.Dialer{}).DialContext(ctx, "unix", offer.GetPath())
	if err != nil {
		return "", nil, nil // the path belongs to another machine or container
	}
	socket := found.(*net.UnixConn)
	key := offer.GetKey()
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(key))), key...)
	if _, err = socket.Write(frame); err == nil {
		_, err = readFrame(socket, nil)
	}
	if !stop() || err != nil { // another node listens at the same path
		_ = socket.Close()
		return "", nil, nil
	}
	return key, socket, nil
}
