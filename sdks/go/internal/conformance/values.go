package main

import (
	"context"
	"errors"
	"math"

	"example.com/crdtmesh"
)

type basketLine struct {
	Item  string  `json:"item"`
	Count float64 `json:"count"`
}

type basketState struct {
	Lines []basketLine `json:"lines"`
}

func basket() crdtmesh.Hosted {
	type state = *crdtmesh.Opaque[basketState]
	actor := crdtmesh.NewActor("basket", crdtmesh.Own[basketState])
	actor.Upcast(func(stored map[string]any) error {
		if stored["rows"] == nil {
			return errors.New("no rows")
		}
		stored["lines"] = stored["rows"]
		delete(stored, "rows")
		return nil
	})
	actor.Handle("put", func(_ context.Context, s state, line basketLine) error {
		s.Value.Lines = append([]basketLine{line}, s.Value.Lines...)
		return nil
	})
	actor.Handle("more", func(_ context.Context, s state, index int) error {
		s.Value.Lines[index].Count++
		return nil
	})
	actor.Handle("spoil", func(_ context.Context, s state) error {
		s.Value.Lines[0].Count = math.NaN()
		return nil
	})
	actor.Handle("items", func(_ context.Context, s state) (items []string, _ error) {
		for _, line := range s.Value.Lines {
			items = append(items, line.Item)
		}
		return items, nil
	})
	return actor
}
