package crdtmesh

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"example.com/crdtmesh/internal/wire"
)

const (
	selectMethod      = "crdtmesh.v1.State/Select"
	awaitSelectMethod = "crdtmesh.v1.State/AwaitSelect"
)

// Condition compares a field, which is named by its JSON key, with a value: Condition{"price", ">", 10}.
type Condition struct {
	Field string
	// Operator is one of =, !=, <, <=, >, >= and in. The last takes a slice of up to 1,000 values.
	Operator string
	Value    any
}

// Query selects rows of a [Table]. The zero value selects all, in the order of their keys as text.
type Query struct {
	// Where has the conditions, which must all hold.
	Where []Condition
	// Order has the fields to sort by, each with "-" for descending. An ordered result has at most 10,000 rows and 2 MiB.
	Order []string
	// Limit is the most rows; 0 for all.
	Limit int
}

// Where yields the rows whose fields have these values; nil selects all. It is Select with equalities, which holds only
// one page in memory. It ends at the first error.
func (t Table[T]) Where(ctx context.Context, equal map[string]any, options ...StateOption) iter.Seq2[T, error] {
	var query Query
	for _, name := range sortedKeys(equal) {
		query.Where = append(query.Where, Condition{name, "=", equal[name]})
	}
	return t.selected(ctx, query, options)
}

// Select returns the rows of a query. It fails with the code "invalid_operation" if compared values have no common
// order, or if a field may be stored under another name.
func (t Table[T]) Select(ctx context.Context, query Query, options ...StateOption) ([]T, error) {
	rows := []T{}
	for row, err := range t.selected(ctx, query, options) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// Count returns how many rows meet all conditions.
func (t Table[T]) Count(ctx context.Context, where []Condition, options ...StateOption) (int, error) {
	request, err := t.request(Query{Where: where})
	if err != nil {
		return 0, err
	}
	request.OnlyCount = true
	for {
		response, err := t.ask(ctx, selectMethod, request, options)
		if request.PageToken = response.GetNextPageToken(); request.PageToken == "" { // or else the index is not ready
			return int(response.GetCount()), err
		}
	}
}

// Follow yields the whole result of a query now, and again after each change, until the context ends. A slow reader
// skips results. After the first result it waits for a lost node, and ends at any other error.
func (t Table[T]) Follow(ctx context.Context, query Query, options ...StateOption) iter.Seq2[[]T, error] {
	return func(yield func([]T, error) bool) {
		request, err := t.request(query)
		var pauses backoff
		for err == nil {
			var response *wire.SelectResponse
			response, err = t.askToFollow(ctx, request, options)
			isOutage := slices.Contains([]string{"timeout", "draining", "not_connected", "connection_lost"}, CodeOf(err))
			switch {
			case ctx.Err() != nil || (err != nil && t.entries.prefix.mesh.isClosed()):
				return
			case isOutage && request.GetOtherThan() != "":
				err = nil
				pauses.wait(ctx)
			case err == nil && response.GetVersion() != request.GetOtherThan():
				request.OtherThan, pauses = response.GetVersion(), backoff{}
				var rows []T
				if rows, err = t.readAll(response.GetRows()); err == nil && !yield(rows, nil) {
					return
				}
			}
		}
		yield(nil, err)
	}
}

// askToFollow gives one long poll the default timeout, because the context's deadline is that of all polls together.
func (t Table[T]) askToFollow(ctx context.Context, request *wire.SelectRequest, options []StateOption) (*wire.SelectResponse, error) {
	poll, cancel := withDeadline(context.WithoutCancel(ctx))
	defer cancel()
	poll, end := context.WithCancel(poll)
	defer end()
	defer context.AfterFunc(ctx, end)()
	return t.ask(poll, awaitSelectMethod, request, options)
}

func (t Table[T]) selected(ctx context.Context, query Query, options []StateOption) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		request, err := t.request(query)
		for err == nil {
			var page *wire.SelectResponse
			if page, err = t.ask(ctx, selectMethod, request, options); err != nil {
				break
			}
			var rows []T
			rows, err = t.readAll(page.GetRows())
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
			if request.PageToken = page.GetNextPageToken(); request.PageToken == "" && err == nil {
				return
			}
		}
		yield(*new(T), err)
	}
}

// readAll converts a page. With an error, it returns the rows before the one that does not fit.
func (t Table[T]) readAll(text string) ([]T, error) {
	stored, err := rowsIn(text)
	rows := make([]T, 0, len(stored))
	for _, fields := range stored {
		row, err := t.read(Entry{Type: rowType, Value: fields})
		if row == nil {
			return rows, err
		}
		rows = append(rows, *row)
	}
	return rows, err
}

// requireRows fails unless the node has all of these rows.
func (t Table[T]) requireRows(ctx context.Context, names []string, options []StateOption) error {
	for len(names) > 0 {
		request := &wire.SelectRequest{System: t.entries.prefix.system, Table: t.table, Keys: names[:min(len(names), insertRowsMax)]}
		page, err := t.ask(ctx, selectMethod, request, options)
		if err != nil {
			return err
		}
		rows, err := rowsIn(page.GetRows())
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(rows, func(row map[string]any) bool { return len(row) == 0 }); at >= 0 {
			return t.invalid(fmt.Errorf("this node has no row with the key %.64q; create it with Insert", names[at]))
		}
		names = names[len(rows):]
	}
	return nil
}

func (t Table[T]) ask(ctx context.Context, method string, request *wire.SelectRequest, options []StateOption) (*wire.SelectResponse, error) {
	chosen, system := termsOf(options), request.GetSystem()
	if chosen != (stateTerms{level: chosen.level, session: chosen.session}) {
		return nil, notApplied("invalid_request", "a table takes no option other than In and AtMajority")
	}
	request.Level, request.After, request.WithTokens = chosen.level, chosen.session.tokens(system), chosen.session != nil
	response, err := ask[wire.SelectRequest, wire.SelectResponse](ctx, t.entries.prefix.mesh, method, request)
	for _, token := range response.GetTokens() {
		chosen.session.saw(system, token, request.After, true)
	}
	return response, err
}

func (t Table[T]) request(query Query) (*wire.SelectRequest, error) {
	request := &wire.SelectRequest{System: t.entries.prefix.system, Table: t.table, Known: t.rows.knownNames, Formats: map[string]string{}}
	if query.Limit < 0 {
		return nil, t.invalid(fmt.Errorf("expected a limit from 0, got %d", query.Limit))
	} else if query.Limit > 0 {
		request.Limit = new(uint32(min(uint64(query.Limit), math.MaxUint32)))
	}
	for _, each := range query.Where {
		value, err := t.rows.operand(each.Field, each.Value, each.Operator == "in")
		if err != nil {
			return nil, t.invalid(err)
		}
		field := t.rows.storedNames[each.Field]
		request.Conditions = append(request.Conditions, &wire.RowCondition{Field: field, Operator: each.Operator, Value: value})
		request.Formats[field] = t.readingSchema(field, value)
	}
	for _, each := range query.Order {
		name, isDescending := strings.CutPrefix(each, "-")
		field := t.rows.storedNames[name]
		if field == "" {
			return nil, t.invalid(t.rows.noField(name))
		}
		request.Order = append(request.Order, &wire.RowOrder{Field: field, Descending: isDescending})
		if request.Formats[field] == "" {
			request.Formats[field] = t.readingSchema(field, nil)
		}
	}
	return request, nil
}

// readingSchema returns a field's format and its default, which is the zero value that a row without it reads as.
func (t Table[T]) readingSchema(field string, operand *wire.Data) string {
	zero, _ := t.rows.stored(*new(T)) // if the zero value has no encoding, the default is null
	schema := map[string]any{"default": fromData(zero[field])}
	if formats := t.formats.of(zero, map[string]*wire.Data{field: operand})[field]; formats != nil && formats.Format != "" {
		schema["format"] = formats.Format
	}
	text, _ := json.Marshal(schema) // it has only plain values
	return string(text)
}
