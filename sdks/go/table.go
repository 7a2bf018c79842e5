package crdtmesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

const (
	rowType = "Row"
	// A request of InsertMany is closed at this size. With one more row, it stays below a node's limit of 4 MiB.
	insertBytes   = 1 << 20
	insertRowsMax = 1000
)

// TableOptions describe the rows of a [Table]. Fields are named by their JSON keys.
type TableOptions struct {
	// Key is the field that identifies a row; "id" if empty. Its values are text or integers.
	Key string
	// StoredAs has the stored name of each renamed field. Stored names never change, because an offline node keeps
	// writing them.
	StoredAs map[string]string
	// Dropped lists the stored names of the fields that the struct no longer has. A nested one is named as in
	// "address.gate_code".
	Dropped []string
	// Formats has the format of each string field that holds decimals or times, so that all readers compare them by
	// value. A time.Time needs none, nor does a type that is encoded as the text of a number, unless it is in an any.
	// A nested field is named as in "bill.tip", "lines[].price" or "prices.*".
	Formats map[string]FieldFormat
}

// InsertRule says what an insertion does with a row that exists with other values.
type InsertRule string

const (
	// RefuseExisting fails with the code "invalid_operation". It is the default.
	RefuseExisting InsertRule = "refuse"
	// KeepExisting leaves the row as it is.
	KeepExisting InsertRule = "keep"
	// OverwriteExisting writes the fields that differ, which undoes their edits.
	OverwriteExisting InsertRule = "overwrite"
)

// Table is a table of structs whose fields merge. An edit beats a concurrent deletion. Every field is stored, even with
// omitempty. Its methods take the options [In] and [AtMajority]. See docs/guides/tables.md.
type Table[T any] struct {
	entries  Entries
	name     string
	rows     rowFormat
	formats  rowDeclarations
	table    string
	ifExists InsertRule
}

// TableOf returns a table, and sends nothing. It panics if the options do not fit T, or if T is not a struct.
func TableOf[T any](mesh *Mesh, system, name string, options TableOptions) Table[T] {
	rows, err := newRowFormat(reflect.TypeFor[T](), options)
	var formats rowDeclarations
	if err == nil {
		formats, err = newRowDeclarations(rows, options.Formats)
	}
	if err == nil && name == "" {
		err = errors.New("its name is empty")
	}
	if err != nil {
		panic(fmt.Sprintf("table %s/%s: %v", system, name, err))
	}
	return Table[T]{
		entries: mesh.Entries(system, "").Of(name), name: system + "/" + name, table: name, rows: rows, formats: formats,
		ifExists: RefuseExisting,
	}
}

// IfExists returns the same table with another rule for its insertions: trees.IfExists(KeepExisting).Insert(ctx, tree).
func (t Table[T]) IfExists(rule InsertRule) Table[T] {
	t.ifExists = rule
	return t
}

// Insert creates a row, and reports whether anything changed. An equal row is left as it is, so a retry is safe.
func (t Table[T]) Insert(ctx context.Context, row T, options ...StateOption) (bool, error) {
	changed, err := t.InsertMany(ctx, []T{row}, options...)
	return changed > 0, err
}

// InsertMany is like Insert for each row, but much faster, and returns how many rows changed. It checks all rows before
// it sends the first. It is not atomic: after an error with the outcome [Unknown], repeat it.
func (t Table[T]) InsertMany(ctx context.Context, rows []T, options ...StateOption) (int, error) {
	updates, seen := make([]*wire.KeyUpdate, len(rows)), map[string]bool{}
	stored := make([]map[string]*wire.Data, len(rows))
	for i, row := range rows {
		fields, err := t.rows.stored(row)
		if err != nil {
			return 0, t.invalid(err)
		}
		key, err := t.key(fields[t.rows.key])
		if err != nil {
			return 0, err
		}
		if seen[key.key] {
			return 0, t.invalid(fmt.Errorf("two rows have the key %.64s", fmt.Sprint(fromData(fields[t.rows.key]))))
		}
		seen[key.key], stored[i] = true, fields
		updates[i] = t.change(key, "insert", fields, &wire.Data{Kind: &wire.Data_Text{Text: string(t.ifExists)}})
	}
	changed, err := t.write(ctx, updates, t.formats.of(stored...), options)
	isStored := err == nil && (t.ifExists != KeepExisting || changed == len(rows))
	for i, row := range rows {
		t.remember(fromData(stored[i][t.rows.key]), row, isStored)
	}
	return changed, err
}

// Update writes the named fields of a row, and leaves the others alone. It fails if the node has no such row.
func (t Table[T]) Update(ctx context.Context, key any, fields map[string]any, options ...StateOption) error {
	id, err := toData(key, 0)
	if err != nil {
		return t.invalid(err)
	}
	changed, err := t.rows.some(fields)
	if err != nil {
		return t.invalid(err)
	}
	return t.edit(ctx, id, changed, options)
}

// Save writes the fields in which row differs from was, so that edits which arrived since that read survive. The two
// may share a slice, a map or a pointer, if a table has read or written was. It fails if the node has no such row.
// If one slice, map or pointer has been changed for more than 1,000 rows, Save of the further rows always writes that
// field, and so may undo a concurrent edit of it. Give each row its own copy.
func (t Table[T]) Save(ctx context.Context, row, was T, options ...StateOption) error {
	old, oldErr := t.rows.stored(was)
	changed, err := t.rows.stored(row)
	if err = cmp.Or(err, oldErr); err != nil {
		return t.invalid(err)
	}
	key, parts := fromData(old[t.rows.key]), maps.Collect(partsOf(reflect.ValueOf(was)))
	for field, name := range t.rows.storedNames {
		if identity(changed[name]) == identity(old[name]) && !changedInPlace(t.rowName(key), parts[field]) {
			delete(changed, name)
		}
	}
	if err = t.edit(ctx, old[t.rows.key], changed, options); err == nil {
		t.remember(key, row, true)
	}
	return err
}

// remember records a struct that is read or written, because it may become the was of a Save.
func (t Table[T]) remember(key any, row T, isStored bool) {
	if t.rows.hasReferences {
		rememberRow(t.rowName(key), row, isStored)
	}
}

func (t Table[T]) rowName(key any) string { return fmt.Sprint(t.name, separator, key) }

// Get returns the row with a key, or nil.
func (t Table[T]) Get(ctx context.Context, key any, options ...StateOption) (*T, error) {
	entry, err := t.entry(key)
	if err != nil {
		return nil, err
	}
	found, err := entry.Get(ctx, rowType, options...)
	if found == nil {
		return nil, err
	}
	return t.read(*found)
}

// Delete removes a row, and reports whether it existed. A concurrent edit brings the whole row back.
func (t Table[T]) Delete(ctx context.Context, key any, options ...StateOption) (bool, error) {
	entry, err := t.entry(key)
	if err != nil {
		return false, err
	}
	return entry.Delete(ctx, rowType, options...)
}

// UpdateMany is like Update for each key, but much faster, and returns how many rows it wrote. The keys are a slice of
// text or integers. It checks that all rows exist before it writes the first. It is not atomic: after an error with the
// outcome [Unknown], repeat it.
func (t Table[T]) UpdateMany(ctx context.Context, keys any, fields map[string]any, options ...StateOption) (int, error) {
	names, err := t.names(keys)
	if err != nil {
		return 0, err
	}
	changed, err := t.rows.some(fields)
	if err != nil {
		return 0, t.invalid(err)
	}
	if changed[t.rows.key] != nil {
		return 0, t.changedKey()
	}
	if err := t.requireRows(ctx, names, options); err != nil || len(changed) == 0 {
		return 0, err
	}
	updates := make([]*wire.KeyUpdate, len(names))
	for i, name := range names {
		updates[i] = t.change(Key{key: t.entries.prefix.key + name}, "update", changed)
	}
	return t.write(ctx, updates, t.formats.of(changed), options)
}

// DeleteMany is like Delete for each key, but much faster, and returns how many rows existed. The keys are a slice of
// text or integers. It is not atomic.
func (t Table[T]) DeleteMany(ctx context.Context, keys any, options ...StateOption) (int, error) {
	names, err := t.names(keys)
	if err != nil {
		return 0, err
	}
	removal := &wire.Mutations{Operations: []*wire.Operation{{Name: "clear"}}}
	updates := make([]*wire.KeyUpdate, len(names))
	for i, name := range names {
		updates[i] = &wire.KeyUpdate{Key: t.entries.prefix.key + name, Type: rowType, Mutations: removal}
	}
	return t.write(ctx, updates, nil, options)
}

// names returns the distinct keys of a slice as text.
func (t Table[T]) names(keys any) ([]string, error) {
	items := reflect.ValueOf(keys)
	if items.Kind() != reflect.Slice || items.Type().Elem().Kind() == reflect.Uint8 {
		return nil, t.invalid(fmt.Errorf("expected a slice of keys, got %T", keys))
	}
	names := make([]string, items.Len())
	for i := range names {
		entry, err := t.entry(items.Index(i).Interface())
		if err != nil {
			return nil, err
		}
		names[i] = entry.key[len(t.entries.prefix.key):]
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (t Table[T]) changedKey() error {
	return t.invalid(fmt.Errorf("the key %s can't be changed; insert a new row instead", t.rows.key))
}

// read returns nil for an entry that is not a row.
func (t Table[T]) read(entry Entry) (*T, error) {
	stored, _ := entry.Value.(map[string]any)
	if entry.Type != rowType || len(stored) == 0 {
		return nil, nil
	}
	var row T
	fields, err := t.rows.declared(stored)
	if err == nil {
		row, err = As[T](fields)
	}
	if err != nil {
		return nil, notApplied("unreadable_answer", "%s, key %.64s: %v", t.name, fmt.Sprint(stored[t.rows.key]), err)
	}
	t.remember(stored[t.rows.key], row, true)
	return &row, nil
}

func (t Table[T]) edit(ctx context.Context, id *wire.Data, fields map[string]*wire.Data, options []StateOption) error {
	key, err := t.key(id)
	if err != nil || len(fields) == 0 {
		return err
	}
	if fields[t.rows.key] != nil {
		return t.changedKey()
	}
	_, err = t.write(ctx, []*wire.KeyUpdate{t.change(key, "update", fields)}, t.formats.of(fields), options)
	return err
}

func (t Table[T]) entry(key any) (Key, error) {
	id, err := toData(key, 0)
	if err != nil {
		return Key{}, t.invalid(err)
	}
	return t.key(id)
}

func (t Table[T]) key(id *wire.Data) (Key, error) {
	_, isInteger := id.GetKind().(*wire.Data_Integer)
	if !isInteger && id.GetText() == "" {
		return Key{}, t.invalid(fmt.Errorf("expected text or an integer in %s, got %.64s", t.rows.key, fmt.Sprintf("%#v", fromData(id))))
	}
	key := t.entries.prefix
	key.key += fmt.Sprint(fromData(id))
	return key, nil
}

func (t Table[T]) change(key Key, name string, fields map[string]*wire.Data, more ...*wire.Data) *wire.KeyUpdate {
	arguments := append([]*wire.Data{{Kind: &wire.Data_Map{Map: &wire.DataMap{Entries: fields}}}, t.rows.known}, more...)
	operations := []*wire.Operation{{Name: name, Arguments: arguments}}
	return &wire.KeyUpdate{Key: key.key, Type: rowType, Mutations: &wire.Mutations{Operations: operations}}
}

// write sends updates until a request has a failure, and returns how many rows changed.
func (t Table[T]) write(ctx context.Context, updates []*wire.KeyUpdate, formats map[string]*valueFormats, options []StateOption) (changed int, err error) {
	chosen := termsOf(options)
	if chosen != (stateTerms{level: chosen.level, session: chosen.session}) {
		return 0, notApplied("invalid_request", "a table takes no option other than In and AtMajority")
	}
	for len(updates) > 0 && err == nil {
		count, size := 0, 0
		for ; count < min(len(updates), insertRowsMax) && size < insertBytes; count++ {
			size += proto.Size(updates[count])
		}
		var more int
		more, err = t.send(ctx, updates[:count], formats, chosen)
		changed, updates = changed+more, updates[count:]
	}
	if failure := new(Error); changed > 0 && errors.As(err, &failure) {
		err = &Error{Code: failure.Code, Outcome: Unknown, Message: failure.Message, cause: failure.cause}
	}
	return changed, err
}

// send makes one request, and returns how many rows changed, and the first failure.
func (t Table[T]) send(ctx context.Context, updates []*wire.KeyUpdate, formats map[string]*valueFormats, chosen stateTerms) (changed int, err error) {
	prefix := t.entries.prefix
	before := chosen.session.tokens(prefix.system)
	declared := prefix.mesh.declaredFormats() // before the request, which may reconnect
	missing := declared.missing(prefix.system, t.table, formats)
	response, err := ask[wire.UpdateManyRequest, wire.UpdateManyResponse](ctx, prefix.mesh, "crdtmesh.v1.State/UpdateMany",
		&wire.UpdateManyRequest{System: prefix.system, Updates: updates, Level: chosen.level, WithoutToken: chosen.session == nil, Formats: missing})
	if err != nil {
		return 0, err
	}
	for _, token := range response.GetTokens() {
		chosen.session.saw(prefix.system, token, before, false)
	}
	var first *Error
	for i, result := range response.GetResults() {
		if result.GetChanged() {
			changed++
		}
		if result.GetCode() != 0 && first == nil {
			message := fmt.Sprintf("%s, key %.64s: %s", t.name, updates[i].GetKey()[len(prefix.key):], result.GetMessage())
			first = failureOf(result.GetCode(), result.GetOutcome(), message, "")
			err = first
		} else if result.GetOutcome() == wire.Outcome_OUTCOME_UNKNOWN {
			first.Outcome = Unknown
		}
	}
	if err == nil {
		declared.record(prefix.system, missing)
	}
	return changed, err
}

func (t Table[T]) invalid(err error) error {
	return notApplied("invalid_operation", "%s: %v", t.name, err)
}
