package crdtmesh

import (
	"testing"

	"example.com/crdtmesh/internal/wire"
)

func TestRefusedWriteIsResentOnlyAfterADismissal(t *testing.T) {
	for notice, wantResent := range map[wire.ErrorCode]bool{
		wire.ErrorCode_DRAINING:       false,
		wire.ErrorCode_STORAGE_FAILED: true,
	} {
		pending := newCalls(true)
		pending.sent[1] = &call{id: 1, isSent: true, answer: make(chan answer, 1)}

		reason := pending.receive(&wire.ReplyBatch{Failures: []*wire.CallFailure{
			{Id: noticeID, Code: notice, Outcome: wire.Outcome_NOT_APPLIED},
			{Id: 1, Code: wire.ErrorCode_STORAGE_FAILED, Outcome: wire.Outcome_NOT_APPLIED},
		}}, nil)

		if isResent := len(pending.queue) > 0; isResent != wantResent || reason == nil {
			t.Errorf("after the notice %v: resent is %v, and the reason for leaving is %v", notice, isResent, reason)
		}
	}
}
