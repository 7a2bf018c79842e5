// The Go worker of the benchmark tenfold. Argument: ADDRESS. Each line of its input is [STEP, TAG, NAME...], and it
// answers with the number of right results.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"example.com/crdtmesh"
)

const (
	system   = "depot"
	inFlight = 32
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func inLanes(lanes int, names []string, isRight func(string) bool) int {
	var next, right atomic.Int64
	var workers sync.WaitGroup
	for range lanes {
		workers.Go(func() {
			for at := int(next.Add(1)); at <= len(names); at = int(next.Add(1)) {
				if isRight(names[at-1]) {
					right.Add(1)
				}
			}
		})
	}
	workers.Wait()
	return int(right.Load())
}

func run(ctx context.Context, mesh *crdtmesh.Mesh, step, tag string, names []string) (count int) {
	desk, prices := mesh.Actor(system, "desk"), mesh.State(system, "prices-"+tag)
	echo := func(name string) bool { return must(crdtmesh.Call[string](ctx, desk, "echo", name)) == name }
	switch step {
	case "all at once":
		return inLanes(len(names), names, echo)
	case "list":
		for _, err := range mesh.Entries(system, tag).List(ctx) {
			check(err)
			count++
		}
		return count
	case "watch":
		for event, err := range mesh.Entries(system, tag).Watch(ctx) {
			if must(event, err).Kind == crdtmesh.WatchComplete {
				break
			} else if event.Kind == crdtmesh.WatchPresent {
				count++
			}
		}
		return count
	case "fill a map":
		for first := 0; first < len(names); first += 100 {
			var puts []crdtmesh.Operation
			for _, name := range names[first:min(first+100, len(names))] {
				puts = append(puts, crdtmesh.Op("put", name, name))
			}
			count = len(must(prices.Update(ctx, "LWWMap", puts)).Value.(map[string]any))
		}
		return count
	case "consume":
		seen := map[string]bool{}
		for message, err := range crdtmesh.Consume[string](ctx, mesh, system, tag, tag) {
			check(must(message, err).Accept(nil))
			if seen[message.Value] = true; len(seen) == len(names) {
				break
			}
		}
		must(mesh.Unsubscribe(ctx, system, tag, tag))
		return len(seen)
	case "list calls":
		return len(must(mesh.AllKeptCalls(ctx)))
	case "publish":
		must(mesh.CreateSubscription(ctx, system, tag, tag))
	}
	return inLanes(inFlight, names, map[string]func(string) bool{
		"update": func(name string) bool {
			increment := []crdtmesh.Operation{crdtmesh.Op("increment", 1)}
			return fmt.Sprint(must(mesh.State(system, name).Update(ctx, "PNCounter", increment)).Value) == "1"
		},
		"get": func(name string) bool {
			return fmt.Sprint(must(mesh.State(system, name).Get(ctx, "PNCounter")).Value) == "1"
		},
		"delete": func(name string) bool { return must(mesh.State(system, name).Delete(ctx, "PNCounter")) },
		"compare-and-set": func(name string) bool {
			return must(mesh.State(system, "seat-"+name).CompareAndSet(ctx, nil, name)).Applied
		},
		"lock": func(name string) (isHeld bool) {
			check(mesh.Lock(ctx, system, name, func(_ context.Context, token uint64) error {
				isHeld = token > 0
				return nil
			}))
			return isHeld
		},
		"look up": func(name string) bool {
			value, _, err := prices.Lookup(ctx, "LWWMap", name)
			return must(value, err) == name
		},
		"call": echo,
		"job": func(name string) bool {
			return must(crdtmesh.Result[string](ctx, must(crdtmesh.Submit(ctx, desk, "echo", name)))) == name
		},
		"publish": func(name string) bool { return must(true, mesh.Publish(ctx, system, tag, name, true)) },
		"send": func(name string) bool {
			return must(true, crdtmesh.Send(ctx, desk, "echo", name, crdtmesh.After(time.Hour), crdtmesh.WithCallID(name)))
		},
		"cancel": func(name string) bool { return must(mesh.CancelCall(ctx, system, name)) },
	}[step])
}

func main() {
	ctx := context.Background()
	mesh := must(crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1])))
	defer mesh.Close()
	var words []string
	for input := json.NewDecoder(os.Stdin); input.Decode(&words) == nil; {
		fmt.Println(run(ctx, mesh, words[0], words[1], words[2:]))
	}
}
