package crdtmesh

import (
	"errors"
	"slices"
	"strings"
	"sync"
)

// Session gives a client read-your-writes and monotonic reads across nodes. A read sees the results of all calls in the
// session that had finished when it started. The zero value is an empty session.
type Session struct {
	mutex sync.Mutex
	known map[string][]string // tokens by system
}

func (s *Session) tokens(system string) []string {
	if s == nil {
		return nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return slices.Clone(s.known[system])
}

// saw records a response's session token, which has the format SHARD-DISK.REST (DISK identifies the responding node's
// disk). It replaces the tokens of the same shard and disk that the session had when the call began, and also those of
// the shard's other disks if the call waited for them.
func (s *Session) saw(system, token string, before []string, hasAwaited bool) {
	if s == nil || token == "" {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.known == nil {
		s.known = map[string][]string{}
	}
	kept := slices.DeleteFunc(s.known[system], func(each string) bool {
		return each == token || slices.Contains(before, each) && origin(each, hasAwaited) == origin(token, hasAwaited)
	})
	s.known[system] = append(kept, token)
}

// failed records the token of an error with an unknown outcome, and returns the error.
func (s *Session) failed(system string, err error) error {
	if known, ok := errors.AsType[*Error](err); ok {
		s.saw(system, known.token, nil, false)
	}
	return err
}

func origin(token string, shardAlone bool) string {
	name, _, _ := strings.Cut(token, ".")
	if shardAlone {
		name, _, _ = strings.Cut(name, "-")
	}
	return name
}
