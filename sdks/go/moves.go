package crdtmesh

// This file detects a struct that a turn has moved to another key of a map, without its unknown fields. They cannot
// follow it, because a struct has no identity, and equal values do not prove that two records are the same.

import "encoding/json"

const movedWarning = "a struct seems to have moved to another key of an LWWMap, without the fields that only " +
	"another release declares; use Map.Move"

func (m *Map[V]) recordWritten(key string, value V) {
	if len(m.reads.keys) == 0 {
		return
	}
	if m.written == nil {
		m.written = map[string]V{}
	}
	m.written[key] = value
}

// hasMovedUnknown reports whether the turn has replaced or removed a record with unknown fields, and has put an equal
// struct under another key.
func (m *Map[V]) hasMovedUnknown() bool {
	if len(m.written) == 0 {
		return false
	}
	targets := map[string]string{} // the written keys, by the JSON of their values
	for key, value := range m.written {
		if text, err := marshalJSON(&value); err == nil {
			targets[string(text)] = key
		}
	}
	for key, stored := range m.reads.keys {
		if stored == nil || stored == m.now[key] {
			continue
		}
		former := mustRead[V](stored) // the turn has done the same
		text, _ := marshalJSON(&former)
		if target, isWritten := targets[string(text)]; !isWritten || target == key {
			continue
		}
		storedText, _ := json.Marshal(fromData(stored))
		if recordsIn(former, text, parseJSON(storedText, 0)).firstUnknown() != "" {
			return true
		}
	}
	return false
}
