package crdtmesh

import (
	"bytes"
	"log"
	"strings"
	"testing"

	"example.com/crdtmesh/internal/testpb/open"
)

func TestMessageOfAnotherTypeIsReadWithOneWarningUnlessMessagesAreStrict(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warned.Clear()
	mesh := stubMesh(func(next call) answer { return answer{next.typeURL, next.payload, nil} })
	echo, voucher := mesh.Actor("shop", "echo"), &open.Voucher{SerialCode: "a"}
	for range 2 {
		if found, err := Call[*open.Payment](t.Context(), echo, "echo", voucher); "a" != found.GetId() {
			t.Errorf("expected a payment, got %v, %v", found, err)
		}
	}
	if count := strings.Count(logged.String(), "StrictMessages"); 1 != count {
		t.Errorf("expected one warning, got %s", &logged)
	}

	mesh.hasStrictMessages = true
	if _, err := Call[*open.Payment](t.Context(), echo, "echo", voucher); "unreadable_answer" != CodeOf(err) {
		t.Errorf("expected an unreadable answer, got %v", err)
	}
	for _, argument := range []any{voucher, object{"serialCode": "a"}, nil} {
		if _, err := Call[*open.Voucher](t.Context(), echo, "echo", argument); err != nil {
			t.Errorf("%v: %v", argument, err)
		}
	}
}
