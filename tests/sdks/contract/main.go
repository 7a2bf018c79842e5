// Serves sdks/conformance/lab.proto. The test generates the package lab.
package main

import (
	"context"
	"iter"
	"log"
	"os"
	"slices"
	"sync/atomic"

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

var holding atomic.Int32

func hold(ctx context.Context, _ *crdtmesh.None, _ *lab.Step, send func(*lab.Total) error) error {
	defer holding.Add(-1)
	if err := send(&lab.Total{Total: holding.Add(1)}); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func holders(context.Context, *crdtmesh.None) (*lab.Total, error) {
	return &lab.Total{Total: holding.Load()}, nil
}

func find(_ context.Context, state *crdtmesh.Counter, step *lab.Step) (*lab.Total, error) {
	state.Increment(100)
	return nil, crdtmesh.StatusError("not_found", step.Sensor)
}

func count(_ context.Context, state *crdtmesh.Counter, step *lab.Step, send func(*lab.Total) error) error {
	for range max(step.Amount, -step.Amount) {
		state.Increment(1)
		if err := send(&lab.Total{Total: int32(state.Value())}); err != nil {
			return err
		}
	}
	if step.Amount >= 0 {
		return nil
	}
	state.Increment(100)
	return crdtmesh.StatusError("out_of_range", "no more")
}

func sum(_ context.Context, _ *crdtmesh.Counter, steps iter.Seq2[*lab.Step, error]) (*lab.Total, error) {
	total := &lab.Total{}
	for step, err := range steps {
		if err != nil {
			return nil, err
		}
		total.Total += step.Amount
	}
	return total, nil
}

func track(_ context.Context, state *crdtmesh.Counter, steps iter.Seq2[*lab.Step, error], send func(*lab.Total) error) error {
	for step, err := range steps {
		if err != nil {
			return err
		}
		state.Increment(int64(step.Amount))
		if err := send(&lab.Total{Total: int32(state.Value())}); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	tools := crdtmesh.NewActor("Tools", crdtmesh.Stateless).Handle("Echo", echo).Handle("Reverse", reverse)
	tools.Handle("Hold", hold).Handle("Holders", holders)
	sensors := crdtmesh.NewActor("Sensors", crdtmesh.PNCounter).Template().Handle("Add", add).Handle("AddEach", add)
	sensors.Handle("Find", find).Handle("Count", count).Handle("Sum", sum).Handle("Track", track)
	if _, err := mesh.Serve(ctx, "lab", tools, sensors); err != nil {
		log.Fatal(err)
	}
	select {}
}
