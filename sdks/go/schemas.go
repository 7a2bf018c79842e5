package crdtmesh

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/wire"
)

// schemasSizeMax limits the schemas in a host's registration. Further actions get no schema.
const schemasSizeMax = 512 << 10

// schemas derives the JSON Schemas of a host's actions from the types of their handlers, for forms and tools.
func schemas(actors map[string]*definition) []*wire.ActionSchema {
	found, size := []*wire.ActionSchema{}, 0
	for _, actor := range sortedKeys(actors) {
		for _, action := range sortedKeys(actors[actor].handlers) {
			made := actors[actor].handlers[action]
			schema := &wire.ActionSchema{Actor: actor, Action: action, Argument: schemaOf(made.argument), Answer: schemaOf(made.answer)}
			schema.ReadsRequests = made.streaming != nil && made.streaming.requests != nil
			if size += proto.Size(schema); size > schemasSizeMax {
				return found
			}
			found = append(found, schema)
		}
	}
	return found
}

// schemaOf returns the schema of a type according to encoding/json, or "" for nil.
func schemaOf(kind reflect.Type) string {
	if kind == nil {
		return ""
	}
	defined := definitions{names: map[reflect.Type]string{}, found: map[string]any{}}
	schema := maps.Clone(defined.of(kind))
	if len(defined.found) > 0 {
		schema["$defs"] = defined.found
	}
	text, err := json.Marshal(schema)
	if err != nil {
		return "{}"
	}
	return string(text)
}

// definitions are the structs that a schema mentions.
type definitions struct {
	names map[reflect.Type]string
	found map[string]any
}

var (
	timeType          = reflect.TypeFor[time.Time]()
	numberType        = reflect.TypeFor[json.Number]()
	marshalerType     = reflect.TypeFor[json.Marshaler]()
	textMarshalerType = reflect.TypeFor[encoding.TextMarshaler]()
	marshalerToType   = reflect.TypeFor[jsonv2.MarshalerTo]()
	textAppenderType  = reflect.TypeFor[encoding.TextAppender]()
	messageType       = reflect.TypeFor[proto.Message]()
)

// of returns the schema of a type. For a type without a known JSON format, the schema accepts anything.
func (d definitions) of(kind reflect.Type) map[string]any {
	is := func(wanted reflect.Type) bool {
		return kind.Implements(wanted) || reflect.PointerTo(kind).Implements(wanted)
	}
	switch {
	case kind == timeType:
		return map[string]any{"type": "string", "format": "date-time"}
	case kind == numberType:
		return map[string]any{"type": "number"}
	case kind.Kind() == reflect.Pointer && !kind.Implements(messageType):
		return map[string]any{"anyOf": []any{d.of(kind.Elem()), map[string]any{"type": "null"}}}
	case is(marshalerType) || is(marshalerToType) || is(messageType):
		return map[string]any{}
	case is(textMarshalerType) || is(textAppenderType):
		return map[string]any{"type": "string"}
	}
	switch kind.Kind() {
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return map[string]any{"type": "integer"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Slice, reflect.Array:
		if kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Uint8 {
			return map[string]any{"type": "string", "contentEncoding": "base64"}
		}
		return map[string]any{"type": "array", "items": d.of(kind.Elem())}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": d.of(kind.Elem())}
	case reflect.Struct:
		return d.ofStruct(kind)
	}
	return map[string]any{}
}

func (d definitions) ofStruct(kind reflect.Type) map[string]any {
	if kind.Name() == "" {
		return d.object(kind)
	}
	name, isKnown := d.names[kind]
	if !isKnown {
		base, _, _ := strings.Cut(kind.Name(), "[") // without type arguments
		name = base
		for number := 2; d.found[name] != nil; number++ {
			name = fmt.Sprint(base, number)
		}
		d.names[kind], d.found[name] = name, map[string]any{} // a struct may be recursive
		d.found[name] = d.object(kind)
	}
	return map[string]any{"$ref": "#/$defs/" + name}
}

func (d definitions) object(kind reflect.Type) map[string]any {
	properties, required := map[string]any{}, []string{}
	for _, field := range jsonFields(kind) {
		name, options := field.key, field.options
		schema := d.of(field.Type)
		if field.hasOption("string") {
			schema = map[string]any{"type": "string"}
		}
		properties[name] = schema
		if field.Type.Kind() != reflect.Pointer && !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	schema := map[string]any{"type": "object", "properties": properties, "required": required}
	if entry := entryType(kind); entry != nil {
		schema["additionalProperties"] = d.of(entry)
	}
	return schema
}
