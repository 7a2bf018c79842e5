package crdtmesh

// This file derives the keys of a struct's JSON object from its fields and tags. encoding/json does not export its
// rules, so they are repeated here; see makeStructFields in encoding/json/v2.

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// jsonField is a field that marshalJSON writes.
type jsonField struct {
	reflect.StructField
	key, options string
	isNamed      bool         // its key is not just its Go name
	isObscured   bool         // it is in a struct that Go embeds, and another field with its Go name hides it
	protos       []protoField // in a protobuf message: the field itself, or the members of a oneof
}

// structLayout says where a struct holds the members of its JSON object.
type structLayout struct {
	fields   []jsonField // outermost first
	fallback *jsonField  // takes all other keys, if there is one; see fallback.go
	ignored  []jsonField // the fallbacks that encoding/json neither reads nor writes, because there are several
}

var layoutsByType sync.Map

// jsonFields returns the fields of a struct's JSON object, including those of embedded structs.
func jsonFields(kind reflect.Type) []jsonField { return layoutOf(kind).fields }

func layoutOf(kind reflect.Type) *structLayout {
	if known, isKnown := layoutsByType.Load(kind); isKnown {
		return known.(*structLayout)
	}
	fields, fallbacks := candidateFields(kind)
	layout := &structLayout{ignored: fallbacks}
	for i, field := range fields {
		isRival := func(other jsonField) bool { return other.key == field.key && !field.dominates(other) }
		if !slices.ContainsFunc(fields[:i], isRival) && !slices.ContainsFunc(fields[i+1:], isRival) {
			layout.fields = append(layout.fields, field)
		}
	}
	if len(fallbacks) == 1 || len(fallbacks) > 1 && fallbacks[0].dominates(fallbacks[1]) {
		layout.fallback, layout.ignored = &fallbacks[0], fallbacks[1:]
	}
	layoutsByType.Store(kind, layout)
	return layout
}

// dominates reports whether a field gets a key that another field claims too. If neither does, the key has no field.
func (f jsonField) dominates(other jsonField) bool {
	return len(f.Index) < len(other.Index) || len(f.Index) == len(other.Index) && f.isNamed && !other.isNamed
}

// candidateFields returns the fields and fallbacks of a struct and of the structs that it embeds, breadth first.
func candidateFields(root reflect.Type) (fields, fallbacks []jsonField) {
	type owner struct {
		kind             reflect.Type
		index            []int
		isByTag, isAgain bool // the option `embed` is on the way to it; its type was seen before
	}
	seen := map[reflect.Type]bool{root: true}
	for queue := []owner{{kind: root}}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		for declared := range next.kind.Fields() {
			declared.Index = slices.Concat(next.index, declared.Index)
			field, isWritten := describeField(next.kind, declared)
			switch kind := indirect(field.Type); {
			case !isWritten:
			case field.embeds() && kind.Kind() == reflect.Struct:
				if !next.isAgain {
					queue = append(queue, owner{kind, field.Index, next.isByTag || !field.Anonymous, seen[kind]})
				}
				seen[kind] = true
			case field.embeds() && canBeFallback(kind):
				fallbacks = append(fallbacks, field)
			default:
				visible, _ := root.FieldByName(field.Name)
				field.isObscured = !next.isByTag && !slices.Equal(visible.Index, field.Index)
				fields = append(fields, field)
			}
		}
	}
	return fields, fallbacks
}

var leadingIdentifier = regexp.MustCompile(`^[\pL_][\pL\pN_]*`)

// describeField describes a field of a struct. It returns false if the field is not a part of the JSON.
func describeField(owner reflect.Type, field reflect.StructField) (jsonField, bool) {
	if isMessage(owner) {
		made, isWritten := messageField(owner, field)
		made.isNamed = !made.isOneof()
		return made, isWritten
	}
	name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
	if strings.ContainsAny(name, "\\'\"`") { // encoding/json uses what it can of a malformed name
		name = leadingIdentifier.FindString(name)
	}
	made := jsonField{StructField: field, key: cmp.Or(name, field.Name), options: options, isNamed: name != ""}
	return made, field.Tag.Get("json") != "-" && (field.IsExported() || field.Anonymous && isStruct(field.Type))
}

func (f jsonField) hasOption(option string) bool {
	return slices.Contains(strings.Split(f.options, ","), option)
}

// embeds reports whether a field asks for its contents to be members of the outer object. A name cancels the option
// `embed`, whereas other options are ignored beside it.
func (f jsonField) embeds() bool {
	return !f.isNamed && (f.hasOption("embed") || f.Anonymous && isStruct(f.Type))
}

// takesInAnyCase reports whether a field can be read from a key that differs from its own at most in case.
func (f jsonField) takesInAnyCase(key string) bool {
	return strings.EqualFold(f.key, key) && (!f.hasOption("case:strict") || f.hasOption("case:ignore"))
}

// isEmbedded reports whether a field is a struct that is embedded in Go, or by the tag option `embed`.
func isEmbedded(owner reflect.Type, field reflect.StructField) bool {
	if !isStruct(field.Type) || field.Anonymous {
		return isStruct(field.Type)
	}
	made, isWritten := describeField(owner, field)
	return isWritten && made.embeds()
}

func isStruct(kind reflect.Type) bool { return indirect(kind).Kind() == reflect.Struct }

// indirect returns T for *T, and any other type unchanged. Like Go, encoding/json embeds no named pointer type.
func indirect(kind reflect.Type) reflect.Type {
	if kind.Kind() == reflect.Pointer && kind.Name() == "" {
		return kind.Elem()
	}
	return kind
}
