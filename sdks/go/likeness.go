package crdtmesh

// This file reduces a nested call's argument to what two attempts of one request have in common, as "Likeness" in
// sdks/wire.md specifies. The result must never change, because another release may make the retry.

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const classKey = "\x00class"

// varyingText matches dates, times of day, UUIDs, and the Unix times from 2001 to 2096 in any unit.
var varyingText = regexp.MustCompile(`\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?` +
	`|[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}|\b[1-3]\d{9}(\d{3}){0,3}(\.\d+)?\b`)

// instantText matches ISO times, and the Unix times of varyingText.
var instantText = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?([+-]\d\d:\d\d|Z)?` +
	`|\b[1-3]\d{9}(\d{3}){0,3}(\.\d+)?\b`)

// reducer reduces one argument.
type reducer struct {
	namesClasses, isIrreducible bool
	zeros                       []string // the names of the fields that it has left out
}

// reducedArgument returns an argument without its zero fields, or "" if the argument has no likeness.
func reducedArgument(argument any, next *call) string {
	return (&reducer{namesClasses: true}).text(argument, next)
}

// maskedArgument is like reducedArgument, but also leaves out the names of types, and masks all times and UUIDs.
func maskedArgument(argument any, next *call) string {
	return varyingText.ReplaceAllLiteralString(new(reducer).text(argument, next), "*")
}

// untimedArgument returns a reduced argument with its times masked, or "" if it has no clock reading: a time within a
// second of the attempt. A number is masked only if it is one, because a barcode looks like a Unix time too.
func untimedArgument(reduced string, began, now time.Time) string {
	hasReading := false
	masked := instantText.ReplaceAllStringFunc(reduced, func(text string) string {
		isReading := slices.ContainsFunc(instantsOf(text), func(each time.Time) bool {
			return !each.Before(began.Add(-time.Second)) && !each.After(now.Add(time.Second))
		})
		hasReading = hasReading || isReading
		if isReading || text[4] == '-' {
			return "*"
		}
		return text
	})
	if !hasReading {
		return ""
	}
	return masked
}

// instantsOf returns the times that a match of instantText can stand for. Without a zone it is UTC or local time.
func instantsOf(text string) []time.Time {
	if text[4] != '-' {
		seconds, _ := strconv.ParseInt(text[:10], 10, 64)
		nanos, _ := strconv.ParseInt((strings.Replace(text[10:], ".", "", 1) + "000000000")[:9], 10, 64)
		return []time.Time{time.Unix(seconds, nanos)}
	}
	text = text[:10] + "T" + text[11:]
	if zoned, err := time.Parse(time.RFC3339, text); err == nil {
		return []time.Time{zoned}
	}
	// Text that is no time becomes the zero time, which is no clock reading.
	universal, _ := time.Parse(time.RFC3339, text+"Z")
	local, _ := time.ParseInLocation("2006-01-02T15:04:05", text, time.Local)
	return []time.Time{universal, local}
}

// outlinedArgument returns a reduced argument without the names of its types, and the names of its zero fields. The text
// is "" if the argument has no named type.
func outlinedArgument(argument any, next *call, reduced string) (text, zeros string) {
	if !strings.Contains(reduced, canonicalJSON(classKey)) {
		return "", ""
	}
	var r reducer
	text = r.text(argument, next)
	slices.Sort(r.zeros)
	return text, strings.Join(slices.Compact(r.zeros), ",")
}

func (r *reducer) text(argument any, next *call) string {
	var reduced any
	if message, isMessage := argument.(proto.Message); isMessage {
		reduced = r.message(message.ProtoReflect())
	} else if isJSON(next.typeURL) {
		reduced = r.plain(untypedJSON(next.payload), reflect.ValueOf(argument))
	} else if next.typeURL != "" {
		return "" // bytes have only one form
	}
	if r.isIrreducible {
		return ""
	}
	return canonicalJSON(reduced)
}

// plain reduces decoded JSON in place. source is the value that it was encoded from, if that is known.
func (r *reducer) plain(decoded any, source reflect.Value) any {
	if source = concrete(source); source.IsValid() && hasOwnFormat(source.Type()) {
		source = reflect.Value{}
	}
	switch decoded := decoded.(type) {
	case json.Number:
		return r.number(string(decoded))
	case []any:
		parts := maps.Collect(partsOf(source))
		for i, item := range decoded {
			decoded[i] = r.plain(item, parts[strconv.Itoa(i)])
		}
	case map[string]any:
		parts := maps.Collect(typedParts(source))
		isClass := source.Kind() == reflect.Struct && source.Type().Name() != ""
		for key, item := range decoded {
			if part := parts[key]; isClass && part.IsValid() && part.IsZero() && !isEntry(source.Type(), key) {
				delete(decoded, key)
				r.zeros = append(r.zeros, key)
			} else {
				decoded[key] = r.plain(item, part)
			}
		}
		if isClass && r.namesClasses {
			decoded[classKey] = source.Type().Name()
		}
	}
	return decoded
}

// number writes a whole number as an integer, and any other as Python does.
func (r *reducer) number(text string) any {
	number, _ := strconv.ParseFloat(text, 64)
	switch {
	case math.IsNaN(number) || math.IsInf(number, 0):
		r.isIrreducible = true
		return nil
	case number != 0 && !strings.ContainsAny(text, ".eE"):
		return json.Number(text)
	case number == math.Trunc(number):
		whole, _ := big.NewFloat(number).Int(nil)
		return json.Number(whole.String())
	case math.Abs(number) < 1e-4:
		return json.Number(strconv.FormatFloat(number, 'e', -1, 64))
	}
	return json.Number(strconv.FormatFloat(number, 'f', -1, 64))
}

// message reduces a protobuf message to the fields that are set, by their numbers.
func (r *reducer) message(message protoreflect.Message) any {
	name, declared := string(message.Descriptor().FullName()), message.Descriptor().Fields()
	if name == "google.protobuf.Timestamp" {
		nanos := new(big.Int).Mul(big.NewInt(message.Get(declared.ByNumber(1)).Int()), big.NewInt(1e9))
		return r.number(nanos.Add(nanos, big.NewInt(message.Get(declared.ByNumber(2)).Int())).String())
	}
	r.isIrreducible = r.isIrreducible || len(message.GetUnknown()) > 0
	fields := map[string]any{}
	for field, value := range message.Range {
		fields[strconv.Itoa(int(field.Number()))] = r.field(value)
	}
	if r.namesClasses {
		fields[classKey] = name
	}
	return fields
}

func (r *reducer) field(value protoreflect.Value) any {
	switch value := value.Interface().(type) {
	case protoreflect.Message:
		return r.message(value)
	case protoreflect.List:
		items := make([]any, value.Len())
		for i := range items {
			items[i] = r.field(value.Get(i))
		}
		return items
	case protoreflect.Map:
		entries := map[string]any{}
		for key, item := range value.Range {
			entries[key.String()] = r.field(item)
		}
		return entries
	case []byte:
		return fmt.Sprintf("\x00%x", value)
	case string, bool:
		return value
	case float32:
		return r.number(fmt.Sprint(float64(value)))
	default:
		return r.number(fmt.Sprint(value))
	}
}
