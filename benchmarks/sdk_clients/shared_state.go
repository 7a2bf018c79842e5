// The Go host of the benchmark shared_state. Argument: ADDRESS.
package main

import (
	"context"
	"log"
	"os"

	"example.com/crdtmesh"
)

type product struct {
	Name  string `json:"name"`
	Cents int    `json:"cents"`
}

type sized interface {
	crdtmesh.State
	Len() int
}

func collection[S sized](template string, state func() S, write func(S, product)) *crdtmesh.ActorType[S] {
	actor := crdtmesh.NewActor(template, state).Template()
	actor.Handle("put", func(_ context.Context, s S, p product) (int, error) {
		write(s, p)
		return p.Cents, nil
	})
	actor.Handle("fill", func(_ context.Context, s S, names []string) (any, error) {
		for _, name := range names {
			write(s, product{Name: name})
		}
		return nil, nil
	})
	actor.Handle("size", func(_ context.Context, s S, _ any) (int, error) { return s.Len(), nil })
	return actor
}

func main() {
	ctx := context.Background()
	mesh, err := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	names := collection("go_set", crdtmesh.ORSet[string], func(s *crdtmesh.Set[string], p product) { s.Add(p.Name) })
	catalog := collection("go_map", crdtmesh.LWWMap[any], func(m *crdtmesh.Map[any], p product) {
		m.Put(p.Name, map[string]any{"name": p.Name, "cents": p.Cents})
	})
	host, err := mesh.Serve(ctx, "shared", names, catalog)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(host.Wait())
}
