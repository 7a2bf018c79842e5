package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"connectrpc.com/connect"

	"example.com/crdtmesh/internal/wire"
)

// Message is a message on a topic; see [Subscribe].
type Message[T any] struct {
	Value T
	// Publisher is the actor that published the message.
	Publisher Actor
	// Lagged is how many messages before this one were missed, since the reader was too slow.
	Lagged uint64
}

// Subscribe yields the messages that actors broadcast on a topic after this call, until the context ends:
//
//	for message, err := range crdtmesh.Subscribe[Cart](ctx, mesh, "shop", "sold") { ... }
//
// Delivery is at most once: messages are missed while there is no connection. A value that is not a T yields an error.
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

// Publish sends a message to all subscribers of a topic. With keep, the message is durable: it is on disk when Publish
// returns, and waits for actors and named subscriptions that are offline.
func (m *Mesh) Publish(ctx context.Context, system, topic string, message any, keep bool) error {
	return m.publish(ctx, &wire.PublishRequest{System: system, Topic: topic, Keep: keep}, message)
}

// PublishStoredAt publishes a durable message, and returns when it is stored at a consistency level; see [StoredAt].
func (m *Mesh) PublishStoredAt(ctx context.Context, system, topic string, message any, level string) error {
	return m.publish(ctx, &wire.PublishRequest{System: system, Topic: topic, Keep: true, Write: level}, message)
}

// PublishExpiring publishes a durable message of which no delivery starts later than `expires`; see [Expires].
func (m *Mesh) PublishExpiring(ctx context.Context, system, topic string, message any, expires time.Duration) error {
	if err := checkExpires(expires); err != nil {
		return notApplied("invalid_request", "%v", err)
	}
	return m.publish(ctx, &wire.PublishRequest{System: system, Topic: topic, Keep: true, ExpiresMs: uint64(expires.Milliseconds())}, message)
}

func (m *Mesh) publish(ctx context.Context, request *wire.PublishRequest, message any) (err error) {
	if request.Value, err = anyOf(message); err != nil {
		return notApplied("invalid_request", "the message for %s: %v", request.GetTopic(), err)
	}
	if turn := TurnOf(ctx); turn != nil {
		request.Traceparent, request.Tracestate = turn.Traceparent(), turn.metadata[tracestateMetadata]
	}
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

// KeptMessage is a message of a named subscription. It is redelivered unless it is accepted within ten minutes.
type KeptMessage[T any] struct {
	Value T
	// Publisher is the actor that published the message, or the zero value for a client.
	Publisher Actor
	// OperationID stays the same when the message is redelivered.
	OperationID string
	take        func(*wire.Taken)
	id          uint64
}

// Accept acknowledges the message. The answer (nil for none) goes to the publisher's reply action, if it named one.
// If the answer cannot be encoded or exceeds 15 MiB, Accept returns an error and acknowledges nothing.
func (k KeptMessage[T]) Accept(answer any) error {
	value, err := anyOf(answer)
	if err != nil {
		return err
	}
	if size := len(value.GetValue()); size > callSizeMax {
		return notApplied("invalid_request", "an answer of %d bytes exceeds %d", size, callSizeMax)
	}
	k.take(&wire.Taken{Id: k.id, Answer: value})
	return nil
}

// Reject asks for redelivery, after 1, 2, 4 and so on seconds. After eight redeliveries the message is a dead letter.
func (k KeptMessage[T]) Reject(reason string) {
	reason = shortened(reason)
	k.take(&wire.Taken{Id: k.id, Rejected: &reason})
}

// Consume yields the messages of a named subscription, until the context ends:
//
//	for message, err := range crdtmesh.Consume[Order](ctx, mesh, "shop", "orders", "billing") { ... err = message.Accept(nil) }
//
// The subscription begins with the first call, and outlives the program until [Mesh.Unsubscribe]. All programs that read the same name
// share its messages. A value that is not a T comes with an error; reject that message.
func Consume[T any](ctx context.Context, mesh *Mesh, system, topic, name string) iter.Seq2[KeptMessage[T], error] {
	return consume[T](ctx, mesh, &wire.ConsumeBatch{System: system, Topic: topic, Name: name, TakesBatches: true})
}

// ConsumeWithPrefetch is like [Consume], but holds at most this many unacknowledged messages. The default and maximum is 64.
func ConsumeWithPrefetch[T any](ctx context.Context, mesh *Mesh, system, topic, name string, prefetch uint32) iter.Seq2[KeptMessage[T], error] {
	return consume[T](ctx, mesh, &wire.ConsumeBatch{System: system, Topic: topic, Name: name, TakesBatches: true, Prefetch: prefetch})
}

// ConsumeInOrder is like [Consume], but one program gets one message at a time, in the order of publishing, and the others stand by.
func ConsumeInOrder[T any](ctx context.Context, mesh *Mesh, system, topic, name string) iter.Seq2[KeptMessage[T], error] {
	return consume[T](ctx, mesh, &wire.ConsumeBatch{System: system, Topic: topic, Name: name, InOrder: true})
}

func consume[T any](ctx context.Context, mesh *Mesh, first *wire.ConsumeBatch) iter.Seq2[KeptMessage[T], error] {
	first.ReturnsMessages = true
	return func(yield func(KeptMessage[T], error) bool) {
		err := again(ctx, mesh, func(ctx context.Context, node *connection, reached func()) error {
			reader, err := openReader(ctx, mesh, node, first)
			if err != nil {
				return err
			}
			defer reader.close()
			for {
				came, err := reader.next(ctx)
				if err != nil {
					return statusError(ctx, err)
				}
				reached()
				message := KeptMessage[T]{OperationID: came.GetOperationId(), take: reader.answer, id: came.GetId()}
				if publisher := came.GetPublisher(); publisher != nil {
					message.Publisher = mesh.named(publisher)
				}
				err = decodePayload(came.GetValue().GetTypeUrl(), came.GetValue().GetValue(), &message.Value)
				if err != nil {
					err = maybeApplied("unreadable_answer", "a message of %s can't be read: %v", first.GetTopic(), err)
				}
				if !yield(message, err) {
					return nil
				}
			}
		})
		if err != nil {
			yield(KeptMessage[T]{}, err)
		}
	}
}

// follow passes the messages of a streaming call to take, and returns nil when take returns false. It reopens the call
// after transient errors.
func follow[Q, A any](ctx context.Context, mesh *Mesh, method string, request *Q, take func(*A) bool) error {
	return again(ctx, mesh, func(ctx context.Context, node *connection, reached func()) error {
		return followWatched(ctx, node, method, request, func(message *A) bool {
			reached()
			return take(message)
		})
	})
}

// again runs call at the connected node, and repeats it until it succeeds or fails with an error that is not transient.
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
		return cmp.Or(checkEncodable(request), statusError(ctx, err))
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
