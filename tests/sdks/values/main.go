// The actors of sdks/conformance/values.json.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh"
	"home/pb"
)

type Bill struct {
	GuestName   string  `json:"guest_name"`
	AmountCents int64   `json:"amount_cents"`
	TaxRate     float64 `json:"tax_rate"`
	IsPaid      bool    `json:"is_paid"`
	Note        *string `json:"note"`
	Lines       []struct {
		DishName string  `json:"dish_name"`
		Kilos    float64 `json:"kilos"`
	} `json:"lines"`
	FeeCents map[string]int64 `json:"fee_cents"`
}

type request struct{ Peer, Topic, Name, Text string }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func parse[T any](text string) *T {
	value := new(T)
	if message, isMessage := any(value).(proto.Message); isMessage {
		return must(value, protojson.Unmarshal([]byte(text), message))
	}
	return must(value, json.Unmarshal([]byte(text), value))
}

func show(value any) string {
	if message, isMessage := value.(proto.Message); isMessage {
		return string(must(protojson.Marshal(message)))
	}
	return string(must(json.Marshal(value)))
}

func peer[T any](mesh *crdtmesh.Mesh, name string) crdtmesh.Hosted {
	actor := crdtmesh.NewActor(name, crdtmesh.Stateless).Concurrent(64)
	actor.Handle("show", func(_ context.Context, _ *crdtmesh.None, value *T) (string, error) { return show(value), nil })
	actor.Handle("make", func(_ context.Context, _ *crdtmesh.None, text string) (*T, error) { return parse[T](text), nil })
	actor.Handle("argument", func(ctx context.Context, _ *crdtmesh.None, r request) (string, error) {
		return crdtmesh.Call[string](ctx, mesh.Actor("values", r.Peer), "show", parse[T](r.Text))
	})
	actor.Handle("reply", func(ctx context.Context, _ *crdtmesh.None, r request) (string, error) {
		var reply T
		err := crdtmesh.TurnOf(ctx).Call(ctx, mesh.Actor("values", r.Peer), "make", r.Text, &reply)
		return show(&reply), err
	})
	actor.Handle("result", func(ctx context.Context, _ *crdtmesh.None, r request) (string, error) {
		job := must(crdtmesh.Submit(ctx, mesh.Actor("values", r.Peer), "make", r.Text))
		return show(must(crdtmesh.Result[*T](ctx, job))), nil
	})
	actor.Handle("publish", func(ctx context.Context, _ *crdtmesh.None, r request) error {
		crdtmesh.TurnOf(ctx).Broadcast(r.Topic, parse[T](r.Text), crdtmesh.Keep())
		return nil
	})
	return actor.Handle("receive", func(ctx context.Context, _ *crdtmesh.None, r request) (string, error) {
		if r.Name == "" {
			for message, err := range crdtmesh.Subscribe[*T](ctx, mesh, "values", r.Topic) {
				return show(message.Value), err
			}
		} else {
			for message, err := range crdtmesh.Consume[*T](ctx, mesh, "values", r.Topic, r.Name) {
				return show(message.Value), err
			}
		}
		return "", ctx.Err()
	})
}

func store[T any](name string) crdtmesh.Hosted {
	actor := crdtmesh.NewActor(name, crdtmesh.Own[*T])
	actor.Handle("put", func(_ context.Context, s *crdtmesh.Opaque[*T], value *T) error {
		s.Value = value
		return nil
	})
	actor.Handle("spoil", func(_ context.Context, s *crdtmesh.Opaque[*T]) error {
		s.Value = new(T)
		return crdtmesh.Refuse("spoiled", "spoiled", nil)
	})
	actor.Handle("show", func(_ context.Context, s *crdtmesh.Opaque[*T]) (string, error) { return show(s.Value), nil })
	return actor.Listen(name, "put")
}

func main() {
	ctx, name := context.Background(), os.Args[1]
	mesh := must(crdtmesh.Connect(ctx, crdtmesh.At(os.Args[2])))
	host := must(mesh.Serve(ctx, "values",
		peer[Bill](mesh, name+"-record"), store[Bill](name+"-record-store"),
		peer[pb.Payment](mesh, name+"-message"), store[pb.Payment](name+"-message-store")))
	fmt.Println("serving")
	host.Wait()
}
