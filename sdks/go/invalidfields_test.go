package crdtmesh

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/testpb/opaque"
	"example.com/crdtmesh/internal/testpb/open"
)

func TestInvalidStoredFieldReadsAsUnsetAndStaysUntilItIsSet(t *testing.T) {
	t.Run("open", checkInvalidFields[*open.Payment])
	t.Run("opaque", checkInvalidFields[*opaque.Payment])
}

func TestRequestIsReadOnceItsCallerCorrectsTheInvalidField(t *testing.T) {
	var payment *open.Payment
	if err := decodePayload(jsonType, wrap([]byte(`{"paidAt":5000}`)), &payment); err == nil {
		t.Error("expected milliseconds to be refused")
	}
	err := decodePayload(jsonType, wrap([]byte(`{"paidAt":"1970-01-01T00:00:05Z"}`)), &payment)
	if err != nil || payment.GetPaidAt().GetSeconds() != 5 {
		t.Errorf("expected second 5, got %v, %v", payment, err)
	}
}

func checkInvalidFields[M proto.Message](t *testing.T) {
	const rename = `{"id":"b"}`
	for _, each := range []struct{ stored, change, expected string }{
		{`{"paidAt":17,"amountCents":"1"}`, rename, `{"id":"b","amount_cents":1,"PayMethod":null,"paidAt":17}`},
		{`{"paidAt":17}`, `{"paidAt":"1970-01-01T00:00:05Z"}`, `{"PayMethod":null,"paid_at":{"seconds":5}}`},
		{`{"giftVoucher":{"serialCode":1}}`, rename, `{"id":"b","PayMethod":{"GiftVoucher":{"serialCode":1}}}`},
		{`{"earnedVouchers":[{"serialCode":1},{"serialCode":"a"}]}`, rename, `{"id":"b","PayMethod":null,"earned_vouchers":[{"serialCode":1},{"serial_code":"a"}]}`},
		{`{"cardName":"a","giftVoucher":{}}`, rename, `{"id":"b","PayMethod":null,"cardName":"a","giftVoucher":{}}`},
		{`{"cardName":1}`, `{"giftVoucher":{}}`, `{"PayMethod":{"GiftVoucher":{}}}`},
		{`{"extras":{"attachment":{"@type":"a/b"}}}`, rename, `{"id":"b","PayMethod":null,"extras":{"attachment":{"@type":"a/b"}}}`},
	} {
		expectEdit(t, each.expected, each.stored, func(state *M) { proto.Merge(*state, mapped[M](t, each.change)) })
		if _, err := unmarshalStored([]byte(each.expected), new(M)); err != nil {
			t.Errorf("%s is not read back: %v", each.expected, err)
		}
		if err := decodePayload(jsonType, wrap([]byte(each.stored)), new(M)); err == nil {
			t.Errorf("expected the request %s to be refused", each.stored)
		}
	}
	for _, stored := range []string{`{"last_stage":"STAGE_LOST"}`, `{"earned_vouchers":[{"serial_code":1}]}`} {
		if _, err := unmarshalStored([]byte(stored), new(M)); err == nil {
			t.Errorf("expected %s to stay unreadable", stored)
		}
	}
}
