package crdtmesh

import (
	"context"
	"errors"
	"testing"
	"time"

	"example.com/crdtmesh/internal/wire"
)

func TestLargeBatchesWaitAtALimitOfTheirOwnAndFailUnsent(t *testing.T) {
	var limits bulkLimits
	take := func(size int) (func(), error) {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		return limits.take(ctx, &wire.AppendRequest{Records: []*wire.StreamRecord{{Key: string(make([]byte, size))}}})
	}
	var release func()
	for range 8 {
		release, _ = take(40_000)
	}
	if _, err := take(40_000); CodeOf(err) != "timeout" || MayHaveHappened(err) {
		t.Fatalf("beyond the limit: %v", err)
	}
	release()
	for _, size := range []int{40_000, 100} {
		if _, err := take(size); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
	}
}

func TestCallsBeyondTheLimitAreSentOnlyIfTheyHaveTimeForAReply(t *testing.T) {
	pending := newCalls(false)
	add := func(left time.Duration, caller *wire.ActorId) *call {
		asked := &call{deadline: time.Now().Add(left), caller: caller, answer: make(chan answer, 1)}
		pending.add(asked)
		return asked
	}
	send := func() int {
		var batch wire.CallBatch
		pending.takeBatch(&batch, &handles{}, batchCallsMax)
		return len(batch.Id)
	}
	for range inFlightMax {
		add(time.Hour, nil)
	}
	withdrawn, late, fresh, last := add(time.Hour, nil), add(time.Minute, nil), add(time.Minute, nil), add(time.Hour, nil)
	late.since = late.since.Add(-time.Hour)
	nested := add(time.Hour, &wire.ActorId{})
	if count := send(); count != inFlightMax+1 || !nested.isSent {
		t.Fatalf("%d calls were sent; the nested one: %v", count, nested.isSent)
	}
	if err := pending.giveUp(withdrawn, context.Canceled); err.Outcome != NotApplied {
		t.Errorf("the withdrawn call ended with %v", err)
	}

	pending.sent[1].since = time.Now().Add(-time.Minute)
	_ = pending.receive(&wire.ReplyBatch{Id: []uint64{1}}, nil)

	if count := send(); count != 1 || !fresh.isSent {
		t.Fatalf("%d calls were sent for one reply; the one that has barely waited: %v", count, fresh.isSent)
	}
	pending.close()
	for asked, code := range map[*call]string{late: "timeout", last: "not_connected"} {
		var failure *Error
		if err := (<-asked.answer).err; !errors.As(err, &failure) || failure.Outcome != NotApplied || failure.Code != code {
			t.Errorf("expected %s and not applied, got %v", code, err)
		}
	}
}
