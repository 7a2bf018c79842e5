package crdtmesh

import (
	"encoding/json"
	"testing"
)

// expectEdit checks what an edit stores, both in a single-writer state and in a register.
func expectEdit[T any](t *testing.T, expected, stored string, change func(*T)) {
	t.Helper()
	if found, err := runTurn(jsonType, stored, change); expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
	var value any
	_ = json.Unmarshal([]byte(stored), &value)
	if found, _ := json.Marshal(editRegister(value, change)); !isSameJSON([]byte(expected), found) {
		t.Errorf("expected %s in a register, got %s", expected, found)
	}
}

func TestEditKeepsTheStoredSpellingOfUntaggedFields(t *testing.T) {
	type line struct {
		Item  string
		Cents int `json:",omitempty"`
	}
	type order struct {
		Lines []line
		Table int `json:"table"`
	}
	const stored = `{"lines":[{"item":"tea","cents":1,"hot":true},{"Item":"jam","Cents":2}],"Table":4}`
	const expected = `{"lines":[{"item":"tea","cents":5,"hot":true},{"Item":"jam","Cents":2},{"item":"egg"}],"table":4}`
	expectEdit(t, expected, stored, func(o *order) {
		o.Lines[0].Cents = 5
		o.Lines = append(o.Lines, line{Item: "egg"})
	})
	expectEdit(t, `{"item":"jam"}`, `{"item":"tea"}`, func(l *line) { l.Item = "jam" })
}

func TestFieldsThatDifferOnlyInCaseKeepTheirNames(t *testing.T) {
	type link struct{ URL, Url string }
	expectEdit(t, `{"URL":"b","Url":"a"}`, `{"Url":"a"}`, func(l *link) { l.URL = "b" })
}

func TestExactSpellingFillsAFieldAndTheOtherKeyIsKept(t *testing.T) {
	type link struct {
		URL string `json:"url,omitempty"`
	}
	extend := func(l *link) { l.URL += "!" }
	expectEdit(t, `{"url":"new!","URL":"old"}`, `{"url":"new","URL":"old"}`, extend)
	expectEdit(t, `{"url":"new!","URL":[7]}`, `{"URL":[7], "url" : "new"}`, extend)
	expectEdit(t, `{"url":"first!","Url":"second"}`, `{"URL":"first","Url":"second"}`, extend)
	expectEdit(t, `{"URL":"old","url":""}`, `{"url":"new","URL":"old"}`, func(l *link) { l.URL = "" })
	expectEdit(t, `{"A":[],"a":[{"url":"new","URL":"old"}],"b":[{"url":"new"}]}`, `{"a":[{"url":"new","URL":"old"}],"A":[],"b":[{"url":"x"}]}`,
		func(links *map[string][]*link) { (*links)["b"][0].URL = (*links)["a"][0].URL })
}
