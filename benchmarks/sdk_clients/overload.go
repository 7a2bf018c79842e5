// The Go host of the benchmark overload. Argument: ADDRESS. It prints a line when it is ready.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"runtime"
	"time"

	"example.com/crdtmesh"
)

// compute keeps a processor busy for 20 ms. Time in which the goroutine is preempted does not count.
func compute() {
	for spent, last := time.Duration(0), time.Now(); spent < 20*time.Millisecond; {
		now := time.Now()
		spent += min(now.Sub(last), 100*time.Microsecond)
		last = now
	}
}

func main() {
	runtime.GOMAXPROCS(1) // leaves a core for the node and the client
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	cart := crdtmesh.NewActor("cart", crdtmesh.PNCounter).Template()
	cart.Handle("block", func(_ context.Context, s *crdtmesh.Counter, _ any) (int64, error) {
		compute()
		s.Increment(1)
		return s.Value(), nil
	})
	bystander := crdtmesh.NewActor("bystander", crdtmesh.PNCounter)
	bystander.Handle("count", func(_ context.Context, s *crdtmesh.Counter, _ any) (int64, error) {
		s.Increment(1)
		return s.Value(), nil
	})
	host, err := mesh.Serve(ctx, "overload", cart, bystander)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	log.Fatal(host.Wait())
}
