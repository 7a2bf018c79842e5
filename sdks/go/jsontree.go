package crdtmesh

import (
	"bytes"
	"encoding"
	"encoding/json"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// jsonNode is a value within JSON text. It keeps its position, so that the text can be edited without being encoded
// again, which would reorder fields and round numbers.
type jsonNode struct {
	text     []byte
	start    int
	keys     []string // the names of an object's members or the indexes of an array's items, in order
	children map[string]*jsonNode
}

// parseJSON returns the value that starts at or after an offset. encoding/json must have accepted or written the text.
func parseJSON(text []byte, at int) *jsonNode {
	at = skipSeparators(text, at)
	node := &jsonNode{start: at}
	switch opening := text[at]; opening {
	case '{', '[':
		node.children = map[string]*jsonNode{}
		for at = skipSeparators(text, at+1); text[at] != '}' && text[at] != ']'; {
			key, child := strconv.Itoa(len(node.keys)), parseJSON(text, at)
			if opening == '{' {
				_ = json.Unmarshal(child.text, &key) // a valid string
				child = parseJSON(text, child.end())
			}
			node.keys = append(node.keys, key)
			node.children[key] = child
			at = skipSeparators(text, child.end())
		}
		at++
	case '"':
		for at++; text[at] != '"'; at++ {
			if text[at] == '\\' {
				at++
			}
		}
		at++
	default:
		for at < len(text) && strings.IndexByte(",]} \t\r\n", text[at]) < 0 {
			at++
		}
	}
	node.text = text[node.start:at]
	return node
}

func skipSeparators(text []byte, at int) int {
	return len(text) - len(bytes.TrimLeft(text[at:], ",: \t\r\n"))
}

func (n *jsonNode) end() int { return n.start + len(n.text) }

func (n *jsonNode) isObject() bool { return n != nil && n.text[0] == '{' }

// child returns a member or item, or nil. The node may be nil.
func (n *jsonNode) child(key string) *jsonNode {
	if n == nil {
		return nil
	}
	return n.children[key]
}

// field is like child, but ignores case if no name matches exactly, as encoding/json does for structs.
func (n *jsonNode) field(name string) *jsonNode {
	if found := n.child(name); found != nil || n == nil {
		return found
	}
	for _, key := range n.keys {
		if strings.EqualFold(key, name) {
			return n.children[key]
		}
	}
	return nil
}

// splice replaces a range of a text.
type splice struct {
	start, end int
	text       string
}

// spliced sorts splices that do not overlap, and returns the text with them applied.
func spliced(text []byte, splices []splice) []byte {
	slices.SortStableFunc(splices, func(a, b splice) int { return a.start - b.start })
	result, at := make([]byte, 0, len(text)), 0
	for _, each := range splices {
		result = append(append(result, text[at:each.start]...), each.text...)
		at = each.end
	}
	return append(result, text[at:]...)
}

// jsonField is a field that encoding/json reads and writes.
type jsonField struct {
	reflect.StructField
	key, options string
}

var jsonFieldsByType sync.Map

// jsonFields returns the fields of a struct's JSON object, including those of embedded structs.
func jsonFields(kind reflect.Type) []jsonField {
	if known, isKnown := jsonFieldsByType.Load(kind); isKnown {
		return known.([]jsonField)
	}
	// If several fields have the same name, encoding/json uses the outermost.
	fields := reflect.VisibleFields(kind)
	slices.SortStableFunc(fields, func(a, b reflect.StructField) int { return len(a.Index) - len(b.Index) })
	var found []jsonField
	for _, field := range fields {
		key, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		isEmbedded := field.Anonymous && isStruct(field.Type)
		isPromoted := isEmbedded && key == "" // its fields are listed separately
		if field.Tag.Get("json") == "-" || !(field.IsExported() || isEmbedded) || isPromoted || isWithinNamed(kind, field.Index) {
			continue
		}
		if key == "" {
			key = field.Name
		}
		if !slices.ContainsFunc(found, func(each jsonField) bool { return each.key == key }) {
			found = append(found, jsonField{field, key, options})
		}
	}
	jsonFieldsByType.Store(kind, found)
	return found
}

// concrete follows pointers and interfaces. It returns the zero Value for nil.
func concrete(value reflect.Value) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	return value
}

// hasOwnFormat reports whether a type's methods, and not its fields or items, decide what its JSON is.
func hasOwnFormat(kind reflect.Type) bool {
	pointer := reflect.PointerTo(kind)
	return pointer.Implements(marshalerType) || pointer.Implements(textMarshalerType)
}

func isBytes(kind reflect.Type) bool {
	return kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Uint8
}

// partsOf yields the fields of a struct, or the items of a map, slice or array, with their keys in a jsonNode.
func partsOf(value reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		switch value.Kind() {
		case reflect.Struct:
			for _, field := range jsonFields(value.Type()) {
				if part, err := value.FieldByIndexErr(field.Index); err == nil && !yield(field.key, part) {
					return
				}
			}
		case reflect.Map:
			for key, item := range value.Seq2() {
				if !yield(keyText(key), item) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for i := range value.Len() {
				if isBytes(value.Type()) || !yield(strconv.Itoa(i), value.Index(i)) {
					return
				}
			}
		}
	}
}

func keyText(key reflect.Value) string {
	if marshaler, isText := key.Interface().(encoding.TextMarshaler); isText && key.Kind() != reflect.String {
		text, _ := marshaler.MarshalText() // encoding/json reports the error
		return string(text)
	}
	if key.CanInt() {
		return strconv.FormatInt(key.Int(), 10)
	}
	if key.CanUint() {
		return strconv.FormatUint(key.Uint(), 10)
	}
	return key.String()
}
