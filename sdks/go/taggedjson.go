package crdtmesh

// This file reads the JSON of a query's rows, which has tags for bytes and infinities.

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"regexp"
	"strings"
)

var jsonTag = regexp.MustCompile(`^\$+(bytes|float)$`)

// rowsIn returns the rows of a page, with the same types as the value of an [Entry].
func rowsIn(text string) ([]map[string]any, error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var rows []map[string]any
	if err := decoder.Decode(&rows); err != nil {
		return nil, notApplied("unreadable_answer", "expected rows as JSON: %v", err)
	}
	for _, row := range rows {
		for name, value := range row {
			row[name] = untagged(value)
		}
	}
	return rows, nil
}

// untagged may modify its argument.
func untagged(value any) any {
	switch value := value.(type) {
	case json.Number:
		if !strings.ContainsAny(string(value), ".eE") {
			integer, _ := value.Int64() // no row holds a larger one
			return integer
		}
		number, _ := value.Float64()
		return number
	case []any:
		for i, item := range value {
			value[i] = untagged(item)
		}
	case map[string]any:
		for name, item := range value {
			if len(value) == 1 && jsonTag.MatchString(name) {
				return valueOfTag(name, item)
			}
			value[name] = untagged(item)
		}
	}
	return value
}

func valueOfTag(tag string, item any) any {
	text, _ := item.(string)
	switch {
	case tag == "$bytes":
		data, _ := base64.StdEncoding.DecodeString(text) // the node has encoded it
		return data
	case tag == "$float" && text == "Infinity":
		return math.Inf(1)
	case tag == "$float":
		return math.Inf(-1)
	}
	return map[string]any{tag[1:]: untagged(item)} // a user's own key, which has got another $
}
