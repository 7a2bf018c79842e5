package crdtmesh

// This file finds the decimals and times of a table's rows. The cluster stores their formats, so that every reader
// compares them by value.

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"sync"
	"time"

	"example.com/crdtmesh/internal/wire"
)

// FieldFormat says how readers compare the text of a table's field.
type FieldFormat string

const (
	// DecimalFormat is for numbers such as "19.90".
	DecimalFormat FieldFormat = "decimal"
	// TimeFormat is for times in the format of RFC 3339.
	TimeFormat FieldFormat = "time"
	// TextFormat is for any other text. It cancels an earlier declaration.
	TextFormat FieldFormat = "text"
)

// formatKeywords has the format of JSON Schema for each FieldFormat.
var formatKeywords = map[FieldFormat]string{DecimalFormat: "decimal", TimeFormat: "date-time", TextFormat: "text"}

var decimalText = regexp.MustCompile(`^-?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]{1,9})?$`)

// valueFormats is the part of a JSON Schema that says where a value has decimals and times. Nil stands for none.
type valueFormats struct {
	Format     string                   `json:"format,omitempty"`
	Properties map[string]*valueFormats `json:"properties,omitempty"`
	Items      *valueFormats            `json:"items,omitempty"`
	Entries    *valueFormats            `json:"additionalProperties,omitempty"`
}

// rowDeclarations has what a table knows about its fields before it sees a value, by their stored names.
type rowDeclarations struct {
	types map[string]reflect.Type
	named []namedFormat
}

// namedFormat is an entry of [TableOptions.Formats]. A step is ".name" for a member, "[]" for items, or ".*" for the
// values of a map.
type namedFormat struct {
	field, keyword string
	steps          []string
}

var (
	formatPath = regexp.MustCompile(`^([^.\[]+)((?:\[\]|\.[^.\[]+){1,32})$`)
	formatStep = regexp.MustCompile(`\[\]|\.[^.\[]+`)
)

func newRowDeclarations(rows rowFormat, formats map[string]FieldFormat) (rowDeclarations, error) {
	d := rowDeclarations{types: map[string]reflect.Type{}}
	for _, field := range jsonFields(rows.kind) {
		d.types[rows.storedNames[field.key]] = field.Type
	}
	for _, path := range sortedKeys(formats) {
		name, steps := path, []string(nil)
		if parts := formatPath.FindStringSubmatch(path); parts != nil && rows.storedNames[path] == "" {
			name, steps = parts[1], formatStep.FindAllString(parts[2], -1)
		}
		if rows.storedNames[name] == "" {
			return d, rows.noField(name)
		}
		keyword, isKnown := formatKeywords[formats[path]]
		if !isKnown {
			return d, fmt.Errorf("expected decimal, time or text as the format of %s, got %.64q", path, formats[path])
		}
		d.named = append(d.named, namedFormat{rows.storedNames[name], keyword, steps})
	}
	return d, nil
}

// of returns the formats of the fields of some rows.
func (d rowDeclarations) of(rows ...map[string]*wire.Data) map[string]*valueFormats {
	found := map[string]*valueFormats{}
	for _, fields := range rows {
		for name, data := range fields {
			if formats := found[name].with(d.types[name], data); formats != nil {
				found[name] = formats
			}
		}
	}
	for _, each := range d.named {
		found[each.field] = found[each.field].withNamed(each.steps, each.keyword)
	}
	return found
}

// withNamed sets a format at the end of some steps. It may modify f.
func (f *valueFormats) withNamed(steps []string, keyword string) *valueFormats {
	if len(steps) == 0 {
		return &valueFormats{Format: keyword}
	}
	if f == nil {
		f = &valueFormats{}
	}
	switch step, rest := steps[0], steps[1:]; step {
	case "[]":
		f.Items = f.Items.withNamed(rest, keyword)
	case ".*":
		f.Entries = f.Entries.withNamed(rest, keyword)
	default:
		if f.Properties == nil {
			f.Properties = map[string]*valueFormats{}
		}
		f.Properties[step[1:]] = f.Properties[step[1:]].withNamed(rest, keyword)
	}
	return f
}

// with adds the decimals and times of an encoded value. It may modify f.
func (f *valueFormats) with(kind reflect.Type, data *wire.Data) *valueFormats {
	for kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}
	var found valueFormats
	if f != nil {
		found = *f
	}
	switch {
	case data.GetText() != "" && found.Format == "":
		found.Format = formatOfText(kind, data.GetText())
	case kind.Kind() == reflect.Slice || kind.Kind() == reflect.Array:
		for _, item := range data.GetList().GetItems() {
			found.Items = found.Items.with(kind.Elem(), item)
		}
	case kind.Kind() == reflect.Map:
		for _, item := range data.GetMap().GetEntries() {
			found.Entries = found.Entries.with(kind.Elem(), item)
		}
	case kind.Kind() == reflect.Struct && data.GetMap() != nil:
		for _, field := range jsonFields(kind) {
			if part := found.Properties[field.key].with(field.Type, data.GetMap().GetEntries()[field.key]); part != nil {
				if found.Properties == nil {
					found.Properties = map[string]*valueFormats{}
				}
				found.Properties[field.key] = part
			}
		}
	}
	if found.Format == "" && found.Properties == nil && found.Items == nil && found.Entries == nil {
		return nil
	}
	return new(found)
}

// formatOfText returns the format of a type that is no string, but is encoded as the text of a number or a time.
func formatOfText(kind reflect.Type, text string) string {
	// The text of bytes, such as a hash, may consist of digits by chance.
	if slices.Contains([]reflect.Kind{reflect.String, reflect.Interface, reflect.Slice, reflect.Array}, kind.Kind()) {
		return ""
	}
	if decimalText.MatchString(text) {
		return formatKeywords[DecimalFormat]
	}
	if _, err := time.Parse(time.RFC3339, text); err == nil {
		return formatKeywords[TimeFormat]
	}
	return ""
}

// declaredField is a key of declaredFormats.
type declaredField struct{ system, table, field string }

// declaredFormats has the schema that one connection has sent for each field. Another connection starts without any,
// because its node may have lost or ignored them.
type declaredFormats struct{ schemas sync.Map }

// missing returns the formats that the connection has yet to send, or nil.
func (d *declaredFormats) missing(system, table string, formats map[string]*valueFormats) *wire.TableFormats {
	fields := map[string]string{}
	for name, each := range formats {
		text, _ := json.Marshal(each) // it has only texts and maps
		if sent, _ := d.schemas.Load(declaredField{system, table, name}); sent != string(text) {
			fields[name] = string(text)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	return &wire.TableFormats{Table: table, Fields: fields}
}

// record remembers formats that the node has stored.
func (d *declaredFormats) record(system string, formats *wire.TableFormats) {
	for name, text := range formats.GetFields() {
		d.schemas.Store(declaredField{system, formats.GetTable(), name}, text)
	}
}
