// Serves sdks/conformance/lab.proto, except for the streaming actions, which the Go SDK lacks. The test generates the
// package lab.
package main

import (
	"context"
	"log"
	"os"
	"slices"

	"example.com/crdtmesh"

	"home/lab"
)

func echo(_ context.Context, _ *crdtmesh.None, reading *lab.Reading) (*lab.Reading, error) {
	reading.Degrees++
	reading.Notes = append(reading.Notes, reading.Level.String())
	return reading, nil
}

func reverse(_ context.Context, _ *crdtmesh.None, data []byte) ([]byte, error) {
	slices.Reverse(data)
	return data, nil
}

func add(ctx context.Context, state *crdtmesh.Counter, step *lab.Step) (*lab.Total, error) {
	if step.Amount < 0 {
		return nil, crdtmesh.Refuse("negative", "an amount must not be negative", nil)
	}
	state.Increment(int64(step.Amount))
	return &lab.Total{Total: int32(state.Value()), Node: crdtmesh.TurnOf(ctx).NodeName()}, nil
}

func main() {
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	tools := crdtmesh.NewActor("Tools", crdtmesh.Stateless).Handle("Echo", echo).Handle("Reverse", reverse)
	sensors := crdtmesh.NewActor("Sensors", crdtmesh.PNCounter).Template().Handle("Add", add).Handle("AddEach", add)
	if _, err := mesh.Serve(ctx, "lab", tools, sensors); err != nil {
		log.Fatal(err)
	}
	select {}
}
