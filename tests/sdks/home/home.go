// Hosts the shopping list of the project's README.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"example.com/crdtmesh"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	defer mesh.Close()

	shopping := crdtmesh.NewActor("shopping", crdtmesh.ORSet[string])
	shopping.Handle("add", func(ctx context.Context, s *crdtmesh.Set[string], item string) ([]string, error) {
		s.Add(item)
		return s.Values(), nil
	})
	host, err := mesh.Serve(ctx, "home", shopping)
	if err != nil {
		log.Fatal(err)
	}

	items, err := crdtmesh.Call[[]string](ctx, mesh.Actor("home", "shopping"), "add", "milk")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(items)

	<-ctx.Done() // Ctrl-C
	_ = host.Leave(context.Background())
}
