// A host that is built with two releases of the SDK; see test_go_releases.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"example.com/crdtmesh"
	"home/pb"
)

type booking struct{ Payment *pb.Payment }

type balance = crdtmesh.Opaque[*pb.Payment]

func book(_ context.Context, s *balance, b booking) (int64, error) {
	b.Payment.AmountCents += s.Value.GetAmountCents()
	s.Value = b.Payment
	return s.Value.AmountCents, nil
}

// pay books a payment. At the host that the payment's id names, it then waits to be killed.
func pay(ctx context.Context, _ *crdtmesh.None, payment *pb.Payment) (total int64, err error) {
	turn := crdtmesh.TurnOf(ctx)
	err = turn.Call(ctx, turn.Actor("ann").Of("account"), "book", booking{payment}, &total)
	if err == nil && payment.Id == os.Args[1] {
		fmt.Println("booked")
		<-ctx.Done()
	}
	return total, err
}

func main() {
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	account := crdtmesh.NewActor("account", crdtmesh.Own[*pb.Payment]).Template().Handle("book", book)
	host, err := mesh.Serve(ctx, "shop", account, crdtmesh.NewActor("till", crdtmesh.Stateless).Handle("pay", pay))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("serving")
	host.Wait()
}
