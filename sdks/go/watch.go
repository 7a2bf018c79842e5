package crdtmesh

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"

	"example.com/crdtmesh/internal/wire"
)

// Watch yields the entry (nil if it does not exist), and again whenever its value changes, until the context ends. It
// reconnects automatically. A slow reader gets only the latest value. The type may be "".
func (k Key) Watch(ctx context.Context, typeName string) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		seen := &shown{news: make(chan struct{}, 1)}
		ended := make(chan error, 1)
		go func() { ended <- k.read(ctx, typeName, seen) }()
		for {
			var err error
			select {
			case <-seen.news:
			case err = <-ended:
			}
			if entry, isOther := seen.next(); isOther && !yield(entry, nil) {
				return
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// read consumes changes as they arrive, because a connection buffers thousands of them before the node notices a slow
// reader.
func (k Key) read(ctx context.Context, typeName string, seen *shown) error {
	request := &wire.WatchStateRequest{
		System: k.system, Selection: &wire.WatchStateRequest_Key{Key: k.key}, Type: typeName,
	}
	return follow(ctx, k.mesh, "crdtmesh.v1.State/Watch", request, func(message *wire.WatchStateResponse) bool {
		request.ResumeToken = message.GetResumeToken()
		seen.take(message)
		return true
	})
}

// shown is the current value of a watched entry. It is needed because large sets and maps arrive as differences.
type shown struct {
	news chan struct{} // signals that changes have arrived

	mutex  sync.Mutex
	value  *wire.Value
	hasAny bool

	former  string
	isBegun bool
}

func (s *shown) take(message *wire.WatchStateResponse) {
	if len(message.GetChanges()) == 0 {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.hasAny = true
	for _, change := range message.GetChanges() {
		switch {
		case change.GetSet() != nil:
			s.value = &wire.Value{Type: change.GetKey().GetType(), Data: changedSet(s.value.GetData(), change.GetSet())}
		case change.GetMap() != nil:
			s.value = &wire.Value{Type: change.GetKey().GetType(), Data: changedMap(s.value.GetData(), change.GetMap())}
		case change.GetKind() == wire.StateChange_DELETED || change.GetKind() == wire.StateChange_ABSENT:
			s.value = nil
		default:
			s.value = change.GetValue()
		}
	}
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// next returns the entry, and whether its value differs from the one returned last time.
func (s *shown) next() (entry *Entry, isOther bool) {
	s.mutex.Lock()
	value, hasAny := s.value, s.hasAny
	s.mutex.Unlock()
	now := "none"
	if value != nil {
		now = identity(value.GetData())
		entry = entryOf(value)
	}
	isOther = hasAny && (!s.isBegun || now != s.former)
	if isOther {
		s.former, s.isBegun = now, true
	}
	return entry, isOther
}

func changedSet(before *wire.Data, change *wire.SetDifference) *wire.Data {
	isRemoved := make(map[string]bool, len(change.GetRemoved()))
	for _, element := range change.GetRemoved() {
		isRemoved[identity(element)] = true
	}
	items := slices.DeleteFunc(slices.Clone(before.GetList().GetItems()), func(element *wire.Data) bool {
		return isRemoved[identity(element)]
	})
	return &wire.Data{Kind: &wire.Data_List{List: &wire.DataList{Items: append(items, change.GetAdded()...)}}}
}

func changedMap(before *wire.Data, change *wire.MapDifference) *wire.Data {
	entries := make(map[string]*wire.Data, len(before.GetMap().GetEntries()))
	maps.Copy(entries, before.GetMap().GetEntries())
	for _, item := range change.GetKeys() {
		if item.GetNewValue() == nil {
			delete(entries, item.GetKey())
		} else {
			entries[item.GetKey()] = item.GetNewValue()
		}
	}
	return &wire.Data{Kind: &wire.Data_Map{Map: &wire.DataMap{Entries: entries}}}
}
