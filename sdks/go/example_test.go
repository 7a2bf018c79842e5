package crdtmesh_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"example.com/crdtmesh"
)

// A program hosts an actor whose state is a counter, and calls it.
func Example() {
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx) // a node on this machine: crdtmesh up
	if err != nil {
		log.Fatal(err)
	}
	defer mesh.Close()

	visits := crdtmesh.NewActor("visits", crdtmesh.PNCounter)
	visits.Handle("count", func(_ context.Context, s *crdtmesh.Counter, n int64) (int64, error) {
		s.Increment(n)
		return s.Value(), nil
	})
	if _, err := mesh.Serve(ctx, "home", visits); err != nil {
		log.Fatal(err)
	}
	total, err := crdtmesh.Call[int64](ctx, mesh.Actor("home", "visits"), "count", 1)
	fmt.Println(total, err)
}

// A call with an unknown outcome is retried with the same operation id, and takes effect once.
func ExampleMayHaveHappened() {
	var mesh *crdtmesh.Mesh // from Connect
	till := mesh.Actor("shop", "till")
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_, err := crdtmesh.Call[any](ctx, till, "pay", 95, crdtmesh.WithOperationID("order-7"))
		cancel()
		if err == nil || !crdtmesh.MayHaveHappened(err) {
			fmt.Println("paid:", err == nil)
			return
		}
	}
}

// State can be changed and read without an actor.
func ExampleKey_Update() {
	ctx := context.Background()
	var mesh *crdtmesh.Mesh // from Connect
	list := mesh.State("home", "shopping")
	if _, err := list.Update(ctx, "ORSet", []crdtmesh.Operation{crdtmesh.Op("add", "milk")}); err != nil {
		log.Fatal(err)
	}
	entry, err := list.Get(ctx, "ORSet")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(entry.Value)
}

// A watch yields the current state, and then each change.
func ExampleKey_Watch() {
	var mesh *crdtmesh.Mesh // from Connect
	for entry, err := range mesh.State("home", "shopping").Watch(context.Background(), "ORSet") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(entry)
	}
}

// One program of the whole mesh does the work at a time.
func ExampleMesh_Lock() {
	var mesh *crdtmesh.Mesh // from Connect
	err := mesh.Lock(context.Background(), "shop", "stocktaking", func(ctx context.Context, token uint64) error {
		// ctx ends when the lock is lost. The resource refuses any token below the highest one that it has seen.
		return ctx.Err()
	}, crdtmesh.LockWait(time.Minute))
	if failure, ok := errors.AsType[*crdtmesh.Error](err); ok {
		fmt.Println(failure.Code)
	}
}
