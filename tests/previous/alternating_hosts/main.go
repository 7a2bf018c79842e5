// The actors of sdk_comparison.py. The arguments are the node's address, the host's number, and the names of the values.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"example.com/crdtmesh"
	"home/pb"
)

type bill struct {
	GuestName   string  `json:"guest_name"`
	AmountCents int64   `json:"amount_cents"`
	TaxRate     float64 `json:"tax_rate"`
	IsPaid      bool    `json:"is_paid"`
	Note        *string
	Lines       []struct {
		DishName string `json:"dish_name"`
		Kilos    float64
	}
	FeeCents map[string]int64 `json:"fee_cents"`
}

// toggled changes with each write, because an unchanged state is not stored.
type toggled[T any] struct {
	Value *T
	IsOdd bool
}

type order struct{ Host, Text, Ledger, Name string }

func store[S crdtmesh.State, T any](name string, state func() S, read func(S) *T, write func(S, *T)) crdtmesh.Hosted {
	return crdtmesh.NewActor(name, state).
		Handle("put", func(_ context.Context, s S, value *T) error { write(s, value); return nil }).
		Handle("rewrite", func(_ context.Context, s S) error { write(s, read(s)); return nil })
}

// pay reads a value as another language sends it, and passes it on. It fails at the host for which it was submitted.
func pay[T any](ctx context.Context, _ *crdtmesh.None, o order) (bookings int, err error) {
	turn := crdtmesh.TurnOf(ctx)
	var value *T
	if err := turn.Call(ctx, turn.Actor("source"), "parse", o.Text, &value); err != nil {
		return 0, err
	}
	var options []crdtmesh.CallOption
	if o.Name != "" {
		options = append(options, crdtmesh.WithOperationID(o.Name))
	}
	err = turn.Call(ctx, turn.Actor(o.Ledger).Of("ledger"), "book", value, &bookings, options...)
	if err == nil && o.Host == os.Args[2] {
		err = errors.New("the printer is jammed")
	}
	return bookings, err
}

func actorsOf[T any](name string) []crdtmesh.Hosted {
	return []crdtmesh.Hosted{
		store(name+"-state", crdtmesh.Own[toggled[T]],
			func(s *crdtmesh.Opaque[toggled[T]]) *T { return s.Value.Value },
			func(s *crdtmesh.Opaque[toggled[T]], value *T) { s.Value = toggled[T]{value, !s.Value.IsOdd} }),
		store(name+"-register", crdtmesh.LWWRegister[*T], (*crdtmesh.Register[*T]).Value, (*crdtmesh.Register[*T]).Set),
		store(name+"-map", crdtmesh.LWWMap[*T],
			func(m *crdtmesh.Map[*T]) *T { value, _ := m.Get("key"); return value },
			func(m *crdtmesh.Map[*T], value *T) { m.Put("key", value) }),
		store(name+"-set", crdtmesh.ORSet[*T], func(s *crdtmesh.Set[*T]) *T { return s.Values()[0] }, (*crdtmesh.Set[*T]).Add),
		crdtmesh.NewActor(name+"-till", crdtmesh.Stateless).Handle("pay", pay[T]).Retry("pay", crdtmesh.Retry{Attempts: 1}),
	}
}

func main() {
	actors := []crdtmesh.Hosted{
		crdtmesh.NewActor("source", crdtmesh.Stateless).
			Handle("parse", func(_ context.Context, _ *crdtmesh.None, text string) (json.RawMessage, error) {
				return []byte(text), nil
			}),
		crdtmesh.NewActor("ledger", crdtmesh.Own[int]).Template().
			Handle("book", func(_ context.Context, count *crdtmesh.Opaque[int]) (int, error) {
				count.Value++
				return count.Value, nil
			}),
	}
	for _, name := range os.Args[3:] {
		if strings.HasPrefix(name, "message") {
			actors = append(actors, actorsOf[pb.Payment](name)...)
		} else {
			actors = append(actors, actorsOf[bill](name)...)
		}
	}
	mesh, err := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	if err != nil {
		panic(err)
	}
	host, err := mesh.Serve(context.Background(), "values", actors...)
	if err != nil {
		panic(err)
	}
	fmt.Println("serving")
	host.Wait()
}
