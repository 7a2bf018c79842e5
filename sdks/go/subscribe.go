package crdtmesh

import (
	"context"
	"errors"
	"io"
	"iter"
	"sync"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// Message is what an actor has broadcast; see [Subscribe].
type Message[T any] struct {
	Value T
	// Publisher is the actor.
	Publisher Actor
	// Lagged is how many messages before this one were missed, since the reader was too slow.
	Lagged uint64
}

// Subscribe yields the messages that actors broadcast on a topic from here on, until the context ends:
//
//	for message, err := range crdtmesh.Subscribe[Cart](ctx, mesh, "shop", "sold") { ... }
//
// Each comes at most once; what is broadcast while there is no connection is missed. A value that is no T comes as an error.
func Subscribe[T any](ctx context.Context, mesh *Mesh, system, topic string) iter.Seq2[Message[T], error] {
	return func(yield func(Message[T], error) bool) {
		request := &wire.SubscribeRequest{System: system, Topic: topic}
		err := follow(ctx, mesh, "crdtmesh.v1.Actors/Subscribe", request, func(came *wire.ChannelMessage) bool {
			publisher := came.GetPublisher()
			message := Message[T]{Publisher: mesh.named(publisher), Lagged: came.GetLagged()}
			if err := decodePayload(came.GetValue().GetTypeUrl(), came.GetValue().GetValue(), &message.Value); err != nil {
				return yield(message, maybeApplied("unreadable_answer", "a message of %s can't be read: %v", topic, err))
			}
			return yield(message, nil)
		})
		if err != nil {
			yield(Message[T]{}, err)
		}
	}
}

// Publish sends a message to all that listen to a topic. A kept one waits for actors and named subscriptions that are away, and is on
// disk when this returns.
func (m *Mesh) Publish(ctx context.Context, system, topic string, message any, keep bool) error {
	value, err := anyOf(message)
	if err != nil {
		return notApplied("invalid_request", "the message for %s: %v", topic, err)
	}
	request := &wire.PublishRequest{System: system, Topic: topic, Value: value, Keep: keep}
	_, err = ask[wire.PublishRequest, wire.PublishResponse](ctx, m, "crdtmesh.v1.Actors/Publish", request)
	return err
}

// CreateSubscription creates a named subscription before its reader runs, so that durable messages wait for [Consume]. It returns false
// if the subscription existed.
func (m *Mesh) CreateSubscription(ctx context.Context, system, topic, name string) (bool, error) {
	request := &wire.CreateSubscriptionRequest{System: system, Topic: topic, Name: name}
	const method = "crdtmesh.v1.Actors/CreateSubscription"
	found, err := ask[wire.CreateSubscriptionRequest, wire.CreateSubscriptionResponse](ctx, m, method, request)
	return found.GetCreated(), err
}

// Unsubscribe ends a named subscription and drops its backlog. It reports whether the subscription existed.
func (m *Mesh) Unsubscribe(ctx context.Context, system, topic, name string) (bool, error) {
	request := &wire.UnsubscribeRequest{System: system, Topic: topic, Name: name}
	found, err := ask[wire.UnsubscribeRequest, wire.UnsubscribeResponse](ctx, m, "crdtmesh.v1.Actors/Unsubscribe", request)
	return found.GetFound(), err
}

// KeptMessage is a message of a named subscription. It comes again until it is accepted, within ten minutes each time.
type KeptMessage[T any] struct {
	Value T
	// Publisher is the actor; its zero value for a client.
	Publisher Actor
	// OperationID is the same when the message comes again.
	OperationID string
	take        func(*wire.Taken)
	id          uint64
}

// Accept tells the node that the message was taken. The answer is for its publisher, if that asked for answers; nil for none.
func (k KeptMessage[T]) Accept(answer any) error {
	value, err := anyOf(answer)
	if err == nil {
		k.take(&wire.Taken{Id: k.id, Answer: value})
	}
	return err
}

// Reject has the message come again, after 1, 2, 4 and so on seconds; after eight times it is given up.
func (k KeptMessage[T]) Reject(reason string) { k.take(&wire.Taken{Id: k.id, Rejected: &reason}) }

// Consume yields the messages of a named subscription, until the context ends:
//
//	for message, err := range crdtmesh.Consume[Order](ctx, mesh, "shop", "orders", "billing") { ... message.Accept(nil) }
//
// The subscription begins with the first call, and outlives the program until [Mesh.Unsubscribe]. All programs that read the same name
// share its messages. A value that is not a T comes with an error; reject that message.
func Consume[T any](ctx context.Context, mesh *Mesh, system, topic, name string) iter.Seq2[KeptMessage[T], error] {
	return consume[T](ctx, mesh, &wire.ConsumeBatch{System: system, Topic: topic, Name: name, TakesBatches: true})
}

// ConsumeInOrder is like [Consume], but one program gets one message at a time, in the order of publishing, and the others stand by.
func ConsumeInOrder[T any](ctx context.Context, mesh *Mesh, system, topic, name string) iter.Seq2[KeptMessage[T], error] {
	return consume[T](ctx, mesh, &wire.ConsumeBatch{System: system, Topic: topic, Name: name, InOrder: true})
}

func consume[T any](ctx context.Context, mesh *Mesh, first *wire.ConsumeBatch) iter.Seq2[KeptMessage[T], error] {
	return func(yield func(KeptMessage[T], error) bool) {
		err := again(ctx, mesh, func(ctx context.Context, node *connection, reached func()) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			stream := client[wire.ConsumeBatch, wire.KeptMessage](node, "crdtmesh.v1.Actors/Consume").CallBidiStream(ctx)
			node.authorize(stream.RequestHeader())
			if err := stream.Send(first); err != nil && !errors.Is(err, io.EOF) {
				return statusError(ctx, err)
			}
			var mutex sync.Mutex
			unanswered := map[uint64]bool{}
			defer func() { // the last acknowledgement may still be in flight
				mutex.Lock()
				_ = stream.Send(&wire.ConsumeBatch{HasAnsweredAll: len(unanswered) == 0})
				err := stream.CloseRequest()
				mutex.Unlock()
				if err == nil {
					defer time.AfterFunc(time.Second, cancel).Stop()
					for _, err := stream.Receive(); err == nil; _, err = stream.Receive() {
					}
				}
			}()
			take := func(taken *wire.Taken) { // if the stream has ended the message comes again
				mutex.Lock()
				defer mutex.Unlock()
				delete(unanswered, taken.GetId())
				_ = stream.Send(&wire.ConsumeBatch{Taken: []*wire.Taken{taken}})
			}
			for {
				batch, err := stream.Receive()
				if err != nil {
					return statusError(ctx, err)
				}
				reached()
				for _, came := range append([]*wire.KeptMessage{batch}, batch.GetMore()...) {
					message := KeptMessage[T]{OperationID: came.GetOperationId(), take: take, id: came.GetId()}
					if publisher := came.GetPublisher(); publisher != nil {
						message.Publisher = mesh.named(publisher)
					}
					err := decodePayload(came.GetValue().GetTypeUrl(), came.GetValue().GetValue(), &message.Value)
					if err != nil {
						err = maybeApplied("unreadable_answer", "a message of %s can't be read: %v", first.GetTopic(), err)
					}
					mutex.Lock()
					unanswered[came.GetId()] = true
					mutex.Unlock()
					if !yield(message, err) {
						return nil
					}
				}
			}
		})
		if err != nil {
			yield(KeptMessage[T]{}, err)
		}
	}
}

// follow reads the messages of a call until take wants no more, which gives nil. It goes on when its node is back, or at the next.
func follow[Q, A any](ctx context.Context, mesh *Mesh, method string, request *Q, take func(*A) bool) error {
	return again(ctx, mesh, func(ctx context.Context, node *connection, reached func()) error {
		return followAt(ctx, node, method, request, func(message *A) bool {
			reached()
			return take(message)
		})
	})
}

// again calls a node, and calls again when that one is back, or the next, until the call ends well or another try would not help.
func again(ctx context.Context, mesh *Mesh, call func(ctx context.Context, node *connection, reached func()) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(mesh.life, cancel)()
	pauses := backoff{}
	for {
		node, err := mesh.node(ctx)
		if err == nil {
			err = call(ctx, node, func() { pauses = backoff{} })
		}
		if err != nil && mesh.life.Err() != nil {
			return errClosed
		}
		if err == nil || ctx.Err() != nil || !isTransient(err) {
			return err
		}
		pauses.wait(ctx)
	}
}

// isTransient reports whether another attempt may succeed.
func isTransient(err error) bool {
	code := CodeOf(err)
	return code == "connection_lost" || code == "not_connected" || code == "draining"
}

func followAt[Q, A any](ctx context.Context, node *connection, method string, request *Q, take func(*A) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	question := connect.NewRequest(request)
	node.authorize(question.Header())
	messages, err := client[Q, A](node, method).CallServerStream(ctx, question)
	if err != nil {
		return statusError(ctx, err)
	}
	for messages.Receive() {
		if !take(messages.Msg()) {
			return nil
		}
	}
	if err := messages.Err(); err != nil {
		return statusError(ctx, err)
	}
	return statusError(ctx, errors.New("the node ended the call"))
}
