package crdtmesh

import (
	"sync"
	"time"
)

// starts counts the turns that the host has started, for the node's flow control. A turn counts once a goroutine runs
// its actor's queue. Handlers that wait therefore never hold further turns back, but handlers that occupy all
// processors do.
type starts struct {
	mutex      sync.Mutex
	unreported int           // turns that were read and not reported
	waiting    int           // actors that wait for a processor
	since      time.Time     // since when an actor has waited, or the last report
	busy       time.Duration // for how long any actor has waited since the last report
	isWanted   bool          // the node waits for a report
}

// read records the turns of a batch, and returns whether a report is due.
func (s *starts) read(count int, isWanted bool) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.unreported += count
	s.isWanted = (s.isWanted || isWanted) && s.unreported > 0
	return s.isWanted && s.waiting == 0
}

func (s *starts) awaitWorker() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.waiting++; s.waiting == 1 {
		s.since = time.Now()
	}
}

// gotWorker records that an actor's queue runs, and returns whether a report is due.
func (s *starts) gotWorker() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.waiting--; s.waiting == 0 {
		s.busy += time.Since(s.since)
	}
	return s.isWanted && s.waiting == 0
}

// isDue reports whether a report must be sent even without an answer.
func (s *starts) isDue() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.isWanted && s.waiting == 0
}

// take returns the report for the next message.
func (s *starts) take() (started uint32, busyUs uint64) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	count := s.unreported - s.waiting
	if count <= 0 {
		return 0, 0
	}
	if s.waiting > 0 {
		now := time.Now()
		s.busy += now.Sub(s.since)
		s.since = now
	}
	busy := s.busy
	s.unreported, s.busy, s.isWanted = s.waiting, 0, s.isWanted && s.waiting > 0
	return uint32(count), uint64(busy.Microseconds())
}
