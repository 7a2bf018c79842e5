// The actors of test_second_release.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"example.com/crdtmesh"
	"home/pb"
)

func ask(ctx context.Context, _ *crdtmesh.None, peer string) (string, error) {
	turn := crdtmesh.TurnOf(ctx)
	var failed *crdtmesh.Error
	if err := turn.Call(ctx, turn.Actor(peer), "find", nil, nil); !errors.As(err, &failed) {
		return "", err
	}
	return failed.GRPCStatus, nil
}

func main() {
	books := crdtmesh.NewActor("go", crdtmesh.PNCounter).
		Handle("find", func(context.Context, *crdtmesh.Counter) error {
			return fmt.Errorf("wrapped: %w", crdtmesh.StatusError("not_found", "p1"))
		}).
		Handle("book", func(_ context.Context, total *crdtmesh.Counter, payment *pb.Payment) error {
			total.Increment(payment.AmountCents)
			return nil
		})
	mesh, err := crdtmesh.Connect(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	host, err := mesh.Serve(context.Background(), "shop", books, crdtmesh.NewActor("go-desk", crdtmesh.Stateless).Handle("ask", ask))
	if err != nil {
		log.Fatal(err)
	}
	log.Print(host.Wait())
}
