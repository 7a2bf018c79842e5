// The Go client of the benchmark sdks. Arguments: ADDRESS IN_FLIGHT SECONDS KEYS. It prints its number of updates.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"example.com/crdtmesh"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	mesh := must(crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1])))
	defer mesh.Close()
	inFlight, keys := must(strconv.Atoi(os.Args[2])), must(strconv.ParseInt(os.Args[4], 10, 64))
	until := time.Now().Add(must(time.ParseDuration(os.Args[3] + "s")))
	increment := []crdtmesh.Operation{crdtmesh.Op("increment", 1)}
	var count atomic.Int64
	var workers sync.WaitGroup
	for range inFlight {
		workers.Go(func() {
			for time.Now().Before(until) {
				key := fmt.Sprint("counter-", count.Add(1)%keys)
				must(mesh.State("states", key).Update(ctx, "PNCounter", increment))
			}
		})
	}
	workers.Wait()
	fmt.Println(count.Load())
}
