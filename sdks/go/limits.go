package crdtmesh

import (
	"context"
	"sync"
)

// actionSlots enforces [ActorType.Limit] for the pipes and forwards of jobs, which the node does not count.
type actionSlots struct {
	mutex  sync.Mutex
	groups map[actorAction]*slotGroup
}

type actorAction struct {
	actor  actorName
	action string
}

type slotGroup struct {
	running chan struct{} // semaphore
	users   int           // running and waiting turns; the group is removed with the last
}

// acquire waits for a slot, or until the context ends. In both cases the caller must call release.
func (s *actionSlots) acquire(ctx context.Context, key actorAction, limit int) (release func()) {
	group := s.join(key, limit)
	select {
	case group.running <- struct{}{}:
		return func() {
			<-group.running
			s.leave(key)
		}
	case <-ctx.Done():
		return func() { s.leave(key) }
	}
}

func (s *actionSlots) join(key actorAction, limit int) *slotGroup {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.groups == nil {
		s.groups = map[actorAction]*slotGroup{}
	}
	if s.groups[key] == nil {
		s.groups[key] = &slotGroup{running: make(chan struct{}, limit)}
	}
	s.groups[key].users++
	return s.groups[key]
}

func (s *actionSlots) leave(key actorAction) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.groups[key].users--
	if s.groups[key].users == 0 {
		delete(s.groups, key)
	}
}
