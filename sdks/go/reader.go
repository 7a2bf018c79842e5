package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// reader is one stream of a named subscription. It reads ahead of the program, so that it notices when the node recalls
// messages or the stream ends.
type reader struct {
	stream  *connect.BidiStreamForClient[wire.ConsumeBatch, wire.KeptMessage]
	cancel  context.CancelFunc
	hasNews chan struct{}
	ended   chan struct{}
	end     error // why the stream ended; valid once ended is closed

	sending sync.Mutex

	mutex      sync.Mutex
	unread     []*wire.KeptMessage
	unanswered map[uint64]bool // messages that the program has seen
}

// openReader opens a stream that outlives ctx, so that the program can still acknowledge its current message.
func openReader(ctx context.Context, mesh *Mesh, node *connection, first *wire.ConsumeBatch) (*reader, error) {
	life, cancel := context.WithCancel(mesh.life)
	detach := context.AfterFunc(ctx, cancel)
	defer detach()
	stream := bidiStream[wire.ConsumeBatch, wire.KeptMessage](life, node, "crdtmesh.v1.Actors/Consume")
	if err := stream.Send(first); err != nil && !errors.Is(err, io.EOF) {
		cancel()
		return nil, cmp.Or(checkEncodable(first), statusError(ctx, err))
	}
	r := &reader{
		stream: stream, cancel: cancel, hasNews: make(chan struct{}, 1), ended: make(chan struct{}), unanswered: map[uint64]bool{},
	}
	go r.read()
	return r, nil
}

func (r *reader) read() {
	defer close(r.ended)
	for {
		batch, err := r.stream.Receive()
		if recalled := batch.GetRecalled(); len(recalled) > 0 {
			r.giveBack(recalled)
			continue
		}
		r.mutex.Lock()
		if err != nil {
			r.unread, r.end = nil, err // they cannot be acknowledged, so the node redelivers them
			r.mutex.Unlock()
			return
		}
		r.unread = append(append(r.unread, batch), batch.GetMore()...)
		r.mutex.Unlock()
		select {
		case r.hasNews <- struct{}{}:
		default:
		}
	}
}

func (r *reader) giveBack(recalled []uint64) {
	var returned []uint64
	r.mutex.Lock()
	r.unread = slices.DeleteFunc(r.unread, func(message *wire.KeptMessage) bool {
		isRecalled := slices.Contains(recalled, message.GetId())
		if isRecalled {
			returned = append(returned, message.GetId())
		}
		return isRecalled
	})
	r.mutex.Unlock()
	r.send(&wire.ConsumeBatch{Returned: returned})
}

// next waits for a message. It returns none once the context or the stream has ended.
func (r *reader) next(ctx context.Context) (*wire.KeptMessage, error) {
	for ctx.Err() == nil {
		if message := r.pop(); message != nil {
			return message, nil
		}
		select {
		case <-r.hasNews:
		case <-ctx.Done():
		case <-r.ended:
			return nil, r.end
		}
	}
	return nil, ctx.Err()
}

func (r *reader) pop() *wire.KeptMessage {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if len(r.unread) == 0 {
		return nil
	}
	message := r.unread[0]
	r.unread = slices.Delete(r.unread, 0, 1)
	r.unanswered[message.GetId()] = true
	return message
}

func (r *reader) answer(taken *wire.Taken) {
	r.send(&wire.ConsumeBatch{Taken: []*wire.Taken{taken}})
	r.mutex.Lock()
	defer r.mutex.Unlock()
	delete(r.unanswered, taken.GetId())
}

// send ignores errors, because the node redelivers the messages of a stream that has ended.
func (r *reader) send(batch *wire.ConsumeBatch) {
	r.sending.Lock()
	defer r.sending.Unlock()
	_ = r.stream.Send(batch)
}

// close ends the stream, and waits briefly for the node to receive the last acknowledgements.
func (r *reader) close() {
	defer r.cancel()
	defer time.AfterFunc(time.Second, r.cancel).Stop()
	r.mutex.Lock()
	last := &wire.ConsumeBatch{HasAnsweredAll: len(r.unanswered) == 0}
	r.mutex.Unlock()
	r.sending.Lock()
	_ = r.stream.Send(last)
	_ = r.stream.CloseRequest()
	r.sending.Unlock()
	<-r.ended
}
