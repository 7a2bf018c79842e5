// The canteen's till. It needs no other node, so it keeps selling in a partition.
package main

import (
	"context"
	"fmt"
	"log"

	"example.com/crdtmesh"

	"till/pb"
)

// dish is the part of the TypeScript menu's records that a till needs.
type dish struct {
	PriceCents int32 `json:"priceCents"`
}

// sale is the argument of the Python action Sales.record.
type sale struct {
	Dish  string `json:"dish"`
	Cents int32  `json:"cents"`
}

type till struct {
	menu crdtmesh.Key
}

// sell issues a ticket. Each node counts under its own name, so that numbers are unique without coordination.
func (t till) sell(ctx context.Context, tickets *crdtmesh.CounterMap, order *pb.Order) (*pb.Ticket, error) {
	ordered, err := t.find(ctx, order.GetDish())
	if err != nil {
		return nil, err
	}
	turn := crdtmesh.TurnOf(ctx)
	// If the client retries with its Idempotency-Key, this nested call is not applied again.
	if err := turn.Call(ctx, turn.Actor("Sales"), "record", sale{order.GetDish(), ordered.PriceCents}, nil); err != nil {
		return nil, err
	}
	node := turn.NodeName()
	tickets.Increment(node, 1)
	return &pb.Ticket{Number: fmt.Sprintf("%s-%d", node, tickets.Get(node)), PriceCents: ordered.PriceCents}, nil
}

// find reads a dish from this node's replica of the menu.
func (t till) find(ctx context.Context, name string) (dish, error) {
	value, isFound, err := t.menu.Lookup(ctx, "LWWMap", name)
	if err != nil {
		return dish{}, err
	}
	if !isFound {
		return dish{}, crdtmesh.StatusError("not_found", fmt.Sprintf("%q is not on the menu", name))
	}
	return crdtmesh.As[dish](value)
}

func main() {
	if err := serve(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context) error {
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.FromEnvironment())
	if err != nil {
		return err
	}
	defer mesh.Close()
	service := till{menu: mesh.State("canteen", "Menu")}
	host, err := mesh.Serve(ctx, "canteen", crdtmesh.NewActor("Till", crdtmesh.PNCounterMap).Handle("Sell", service.sell))
	if err != nil {
		return err
	}
	return host.LeaveOnSignal(crdtmesh.DefaultDrainTimeout)
}
