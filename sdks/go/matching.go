package crdtmesh

import (
	"reflect"
	"slices"
)

// matchRecords decides which record of the state before a turn each record of the new state is, so that unknown fields
// follow it. Structs are values without an identity, so this evidence is used, in this order:
//
//  1. It is in the same field, or under the same map key, of the same parent.
//  2. It is in the same list, and has the same content or the same key: its id, or else its first string field.
//  3. It is anywhere else, and has the same content or id.
//
// A changed record must also pass mayInherit. An earlier record without a match was removed, unless a new record
// resembles it. The result is an earlier record whose unknown fields have no clear place, or nil.
func matchRecords(before, after *record) *record {
	m := &matching{olds: before.descendants(), news: after.descendants()}
	for _, old := range m.olds {
		old.match = nil // a read of the whole state has matched them before
	}
	m.pair(before, after)
	for _, evidence := range []func(*record) trait{contentOf, idOf} {
		m.forLeftovers(func(olds, news []*record) { m.matchBy(evidence, olds, news) })
	}
	m.forLeftovers(m.checkRemovals)
	m.checkCopies()
	return m.unclear
}

type matching struct {
	olds, news []*record
	unclear    *record
}

// trait is a fact about a record that another record of its type may share. The zero value stands for none.
type trait struct {
	kind        reflect.Type
	name, value string
}

func (m *matching) doubt(old *record) {
	if m.unclear == nil && old.firstUnknown() != "" {
		m.unclear = old
	}
}

// pair records a match, and matches the children of the two records.
func (m *matching) pair(old, next *record) {
	old.match, next.match = next, old
	slots := grouped(unmatched(old.children), slotOf)
	for slot, news := range grouped(unmatched(next.children), slotOf) {
		olds := slots[slot]
		switch {
		case len(olds) == 0:
		case news[0].place.slot != news[0].place.path:
			m.matchList(olds, news)
		case slot.value == "" || mayInherit(olds[0], news[0]):
			m.pair(olds[0], news[0])
		}
	}
}

func (m *matching) matchList(olds, news []*record) {
	m.matchBy(contentOf, olds, news)
	keyed := grouped(olds, keyOf)
	for key, group := range grouped(news, keyOf) {
		old, next := unmatched(keyed[key]), unmatched(group)
		isUnique := len(group) == 1 && len(keyed[key]) == 1
		if len(old) == 1 && len(next) == 1 && (isUnique || old[0].place == next[0].place) && mayInherit(old[0], next[0]) {
			m.pair(old[0], next[0])
		}
	}
}

// mayInherit reports whether a record in the place of an earlier one, or with its key, is that record after an edit,
// and not an unrelated replacement.
func mayInherit(old, next *record) bool {
	if id := idOf(old); id != (trait{}) {
		return id == idOf(next)
	}
	// Empty fields say nothing about their record. A release that has added a field without using it leaves them.
	hasValue := func(field member) bool { return !isZeroJSON(&jsonNode{text: []byte(field.value)}) }
	if !slices.ContainsFunc(old.allUnknown(), hasValue) {
		return true
	}
	key := firstString(old)
	hasKey := key.text != nil && !isZeroJSON(key)
	isInPlace := old.place == next.place
	if old.pointee.IsValid() && next.pointee.IsValid() {
		if old.pointee.Addr().Pointer() == next.pointee.Addr().Pointer() {
			return true
		}
		if hasKey && keyOf(old) != keyOf(next) {
			return false
		}
	} else if !hasKey && isInPlace {
		return true // a struct of counters may well change in all its fields
	}
	kept, changed := compareScalars(old, next)
	if changed > 2 && hasKey && keyOf(old) == keyOf(next) {
		kept-- // the first string may be a currency or a status, which unrelated records share
	}
	return changed <= 1 || kept > 0 && isInPlace
}

// compareScalars counts the strings, numbers and booleans of old that next has kept and changed, except for empty ones.
func compareScalars(old, next *record) (kept, changed int) {
	values := valuesOf(next)
	for _, each := range valuesOf(old) {
		switch {
		case each.value[0] == '{' || each.value[0] == '[' || isEntry(old.kind, each.name[len("."):]):
		case slices.Contains(values, each):
			kept++
		default:
			changed++
		}
	}
	return kept, changed
}

func (m *matching) matchBy(evidence func(*record) trait, olds, news []*record) {
	candidates, groups := grouped(olds, evidence), grouped(news, evidence)
	for _, next := range news { // in this order, so that parents are matched before their children
		if shared := evidence(next); shared != (trait{}) && groups[shared] != nil {
			m.matchEqual(unmatched(candidates[shared]), unmatched(groups[shared]))
			delete(groups, shared)
		}
	}
}

// matchEqual matches records that this release cannot tell apart.
func (m *matching) matchEqual(olds, news []*record) {
	places := grouped(news, placeOf)
	for _, old := range olds {
		if same := places[placeOf(old)]; same != nil {
			m.pair(old, same[0])
		}
	}
	moved, free := unmatched(olds), unmatched(news)
	if len(moved) == 0 || len(news) == 0 {
		return
	}
	for _, old := range olds {
		if !slices.Equal(old.allUnknown(), olds[0].allUnknown()) {
			m.doubt(old)
			m.doubt(olds[0])
		}
	}
	for i := range min(len(moved), len(free)) {
		m.pair(moved[i], free[i])
	}
}

// forLeftovers passes the groups of unmatched records between which a record may have moved. A part of a removed record
// is not compared with a part of an added one: two orders may well have an equal line.
func (m *matching) forLeftovers(compare func(olds, news []*record)) {
	isInner := func(r *record) bool { return r.parent.match == nil }
	compare(slices.DeleteFunc(unmatched(m.olds), isInner), unmatched(m.news))
	compare(unmatched(m.olds), slices.DeleteFunc(unmatched(m.news), isInner))
}

// checkRemovals doubts a record that seems removed, if a new record resembles it.
func (m *matching) checkRemovals(olds, news []*record) {
	if len(olds) == 0 {
		return
	}
	counts, traits := map[trait]int{}, map[trait]bool{}
	for _, old := range m.olds {
		for _, value := range valuesOf(old) {
			counts[value]++
		}
	}
	for _, next := range news {
		for _, each := range append(valuesOf(next), placeOf(next), keyOf(next), restOf(next)) {
			traits[each] = true
		}
	}
	for _, old := range olds {
		sharesValue := slices.ContainsFunc(valuesOf(old), func(value trait) bool { return counts[value] == 1 && traits[value] })
		isSimilar := sharesValue || traits[placeOf(old)] || traits[keyOf(old)] || traits[restOf(old)]
		isOmitted := old.written.children == nil && old.parent.match != nil // by omitzero, so there is no object to add to
		if isOmitted || isSimilar && idOf(old) == (trait{}) {
			m.doubt(old)
		}
	}
}

// checkCopies doubts a record that seems edited in its place, while a copy of its earlier content has appeared elsewhere.
func (m *matching) checkCopies() {
	isUnchanged := func(r *record) bool { return r.match != nil && contentOf(r) == contentOf(r.match) }
	appeared := grouped(slices.DeleteFunc(slices.Clone(m.news), isUnchanged), contentOf)
	for _, old := range m.olds {
		if old.match == nil || isUnchanged(old) || old.firstUnknown() == "" {
			continue
		}
		for _, other := range appeared[contentOf(old)] {
			if other.match == nil || !slices.Equal(other.match.allUnknown(), old.allUnknown()) {
				m.doubt(old)
			}
		}
		delete(appeared, contentOf(old))
	}
}

func unmatched(records []*record) []*record {
	return slices.DeleteFunc(slices.Clone(records), func(r *record) bool { return r.match != nil })
}

func grouped(records []*record, by func(*record) trait) map[trait][]*record {
	groups := map[trait][]*record{}
	for _, each := range records {
		shared := by(each)
		groups[shared] = append(groups[shared], each)
	}
	return groups
}

func slotOf(r *record) trait { return trait{r.kind, "slot", r.place.slot} }

func placeOf(r *record) trait { return trait{r.kind, "place", r.fullPath()} }

func contentOf(r *record) trait { return trait{r.kind, "content", string(r.written.text)} }

func idOf(r *record) trait {
	if id := r.written.field("id"); id != nil && !isZeroJSON(id) && !r.hasEntry(id) {
		return trait{r.kind, "id", string(id.text)}
	}
	return trait{}
}

// hasEntry reports whether a member of a record's object is an entry of its fallback, which does not identify it.
func (r *record) hasEntry(node *jsonNode) bool {
	return entryType(r.kind) != nil &&
		slices.ContainsFunc(r.written.keys, func(key string) bool { return r.written.child(key) == node && isEntry(r.kind, key) })
}

func keyOf(r *record) trait {
	if id := idOf(r); id != (trait{}) {
		return id
	}
	return trait{r.kind, "key", string(firstString(r).text)}
}

// restOf is a record's content without its first string field. It stays the same if the record is only renamed.
func restOf(r *record) trait {
	key := firstString(r)
	name := splice{start: key.start - r.written.start, end: key.end() - r.written.start}
	return trait{r.kind, "rest", string(spliced(r.written.text, []splice{name}))}
}

// firstString returns a record's first string field, or an empty node at its start.
func firstString(r *record) *jsonNode {
	for _, name := range r.written.keys {
		if field := r.written.child(name); field.text[0] == '"' && !isEntry(r.kind, name) {
			return field
		}
	}
	return &jsonNode{start: r.written.start}
}

// valuesOf returns the fields that are not empty or zero.
func valuesOf(r *record) (values []trait) {
	for _, name := range r.written.keys {
		if field := r.written.child(name); !isZeroJSON(field) {
			values = append(values, trait{r.kind, "." + name, string(field.text)})
		}
	}
	return values
}

func isZeroJSON(node *jsonNode) bool {
	return slices.Contains([]string{`""`, "0", "false", "null", "[]", "{}"}, string(node.text))
}
