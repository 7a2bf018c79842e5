package crdtmesh

import (
	"context"
	"encoding/json"
	"iter"
	"strings"

	"example.com/crdtmesh/internal/wire"
)

// pageSize is the most entries that a node returns in one page.
const pageSize = 1000

// Entries selects the entries of a system whose keys have a prefix.
type Entries struct{ prefix Key }

// Entries selects the entries whose keys begin with prefix; "" selects the whole system.
func (m *Mesh) Entries(system, prefix string) Entries { return Entries{m.State(system, prefix)} }

// Of selects the states of a template's instances. The prefix then applies to their names.
func (e Entries) Of(template string) Entries { return Entries{e.prefix.Of(template)} }

// NamedEntry is an entry of a listing or of a prefix watch. If it is the JSON state of a single-writer actor, its Value
// is a [json.RawMessage], which [As] converts to your own type.
type NamedEntry struct {
	Entry
	// Name is the entry's key, or the name of an instance.
	Name string
	// Template is "" unless the entry is the state of an instance. A renamed template has its first name here.
	Template string
}

// WatchKind says what a [WatchEvent] reports.
type WatchKind string

// The kinds of events. A watch begins with WatchSnapshot, a WatchPresent for each entry, and WatchComplete.
const (
	WatchSnapshot WatchKind = "snapshot" // discard all entries that were reported before
	WatchPresent  WatchKind = "present"
	WatchComplete WatchKind = "complete"
	WatchChanged  WatchKind = "changed" // an entry was created or changed; the event has its whole value
	WatchDeleted  WatchKind = "deleted" // an entry was deleted or has expired
)

var watchKinds = map[wire.StateChange_Kind]WatchKind{
	wire.StateChange_PRESENT: WatchPresent,
	wire.StateChange_CHANGED: WatchChanged,
	wire.StateChange_DELETED: WatchDeleted,
}

// WatchEvent is one event of [Entries.Watch]. Its entry is empty for WatchSnapshot and WatchComplete.
type WatchEvent struct {
	Kind WatchKind
	NamedEntry
}

// List yields the entries in the order of their keys. They are fetched page by page, so the result is not a snapshot.
// The only option is [AtMajority].
func (e Entries) List(ctx context.Context, options ...StateOption) iter.Seq2[NamedEntry, error] {
	chosen := termsOf(options)
	return func(yield func(NamedEntry, error) bool) {
		if chosen != (stateTerms{level: chosen.level}) {
			yield(NamedEntry{}, notApplied("invalid_request", "List takes no option other than AtMajority"))
			return
		}
		request := &wire.ListStateRequest{System: e.prefix.system, Prefix: e.prefix.key, PageSize: pageSize, Level: chosen.level}
		for {
			page, err := ask[wire.ListStateRequest, wire.ListStateResponse](ctx, e.prefix.mesh, "crdtmesh.v1.State/List", request)
			if err != nil {
				yield(NamedEntry{}, err)
				return
			}
			for _, entry := range page.GetEntries() {
				if !yield(namedEntry(entry.GetKey(), entry.GetValue()), nil) {
					return
				}
			}
			request.PageToken = page.GetNextPageToken()
			if request.PageToken == "" {
				return
			}
		}
	}
}

// Watch yields a snapshot of the entries and then their changes, until the context ends. It reconnects automatically,
// and starts over with a snapshot if it cannot resume. Above 100,000 entries it fails with the code "limit_reached".
func (e Entries) Watch(ctx context.Context) iter.Seq2[WatchEvent, error] {
	return func(yield func(WatchEvent, error) bool) {
		request := &wire.WatchStateRequest{
			System: e.prefix.system, Selection: &wire.WatchStateRequest_Prefix{Prefix: e.prefix.key}, Latest: true,
		}
		err := follow(ctx, e.prefix.mesh, "crdtmesh.v1.State/Watch", request, func(message *wire.WatchStateResponse) bool {
			request.ResumeToken = message.GetResumeToken()
			if message.GetSnapshotBegins() != 0 && !yield(WatchEvent{Kind: WatchSnapshot}, nil) {
				return false
			}
			for _, change := range message.GetChanges() {
				if !yield(WatchEvent{watchKinds[change.GetKind()], namedEntry(change.GetKey(), change.GetValue())}, nil) {
					return false
				}
			}
			return !message.GetSnapshotComplete() || yield(WatchEvent{Kind: WatchComplete}, nil)
		})
		if err != nil {
			yield(WatchEvent{}, err)
		}
	}
}

func namedEntry(key *wire.StateKey, value *wire.Value) NamedEntry {
	entry := NamedEntry{Name: key.GetKey(), Type: key.GetType(), Value: fromData(value.GetData())}
	if state, isState := jsonState(entry.Value); isState {
		entry.Value = state
	}
	if template, name, isInstance := strings.Cut(entry.Name, "\x1f"); isInstance && template != "" {
		entry.Template, entry.Name = template, name
	}
	return entry
}

// jsonState returns the JSON of a single-writer state, and false for any other value.
func jsonState(value any) (state json.RawMessage, isState bool) {
	typeURL, payload, isOpaque := opaqueParts(value)
	isState = isOpaque && isJSON(typeURL) && decodePayload(typeURL, payload, &state) == nil
	return state, isState
}
