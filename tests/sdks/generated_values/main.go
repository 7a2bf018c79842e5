// This program writes and reads rows and records. Each line of its input is a request, and gets a line in response.
package main

import (
	"context"
	"encoding/json"
	"os"
	"time"

	"example.com/crdtmesh"
)

// Decimal is encoded like the type of a decimal library.
type Decimal struct{ text string }

func (d Decimal) MarshalText() ([]byte, error) { return []byte(d.text), nil }

func (d *Decimal) UnmarshalText(text []byte) error {
	d.text = string(text)
	return nil
}

type Detail struct {
	Tip  Decimal  `json:"tip"`
	Tags []string `json:"tags"`
}

type Common struct {
	ID     int64      `json:"id"`
	At     *time.Time `json:"at"`
	Count  int64      `json:"count"`
	Weight float64    `json:"weight"`
	Label  *string    `json:"label"`
	Done   bool       `json:"done"`
	Detail *Detail    `json:"detail"`
}

type Sale struct {
	Common
	Price *Decimal `json:"price"`
}

type LaterSale struct {
	Common
	Amount *Decimal `json:"amount"`
	Stock  int      `json:"stock"`
}

type Request struct {
	Action, System, Name string
	Later                bool
	Rows                 json.RawMessage
	Equal                map[string]json.RawMessage
}

// operands gives each value of a condition the type of its field.
func operands(equal map[string]json.RawMessage) map[string]any {
	typed := map[string]any{
		"price": new(Decimal), "amount": new(Decimal), "at": new(time.Time),
		"count": new(int64), "weight": new(float64), "label": new(string),
	}
	found := map[string]any{}
	for name, text := range equal {
		if err := json.Unmarshal(text, typed[name]); err != nil {
			panic(err)
		}
		found[name] = typed[name]
	}
	return found
}

func serve[T any](mesh *crdtmesh.Mesh, request Request, options crdtmesh.TableOptions) (found []T, err error) {
	ctx := context.Background()
	table := crdtmesh.TableOf[T](mesh, request.System, request.Name, options)
	stream := crdtmesh.StreamOf[T](mesh, request.System, request.Name)
	var rows []T
	if request.Rows != nil {
		if err := json.Unmarshal(request.Rows, &rows); err != nil {
			return nil, err
		}
	}
	switch request.Action {
	case "insert":
		_, err = table.InsertMany(ctx, rows)
	case "append":
		records := make([]crdtmesh.Record[T], len(rows))
		for i, row := range rows {
			records[i].Value = row
		}
		_, err = stream.AppendMany(ctx, records)
	case "where":
		for row, err := range table.Where(ctx, operands(request.Equal)) {
			if err != nil {
				return nil, err
			}
			found = append(found, row)
		}
	case "read":
		for record, err := range stream.Read(ctx, crdtmesh.RecordRange{}) {
			if err != nil {
				return nil, err
			}
			found = append(found, record.Value)
		}
	}
	return found, err
}

func main() {
	mesh, err := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	if err != nil {
		panic(err)
	}
	defer mesh.Close()
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for request := (Request{}); input.Decode(&request) == nil; request = (Request{}) {
		response := map[string]any{}
		if request.Later {
			response["rows"], err = serve[LaterSale](mesh, request, crdtmesh.TableOptions{StoredAs: map[string]string{"amount": "price"}})
		} else {
			response["rows"], err = serve[Sale](mesh, request, crdtmesh.TableOptions{})
		}
		if err != nil {
			response["error"] = err.Error()
		}
		_ = output.Encode(response)
	}
}
