package crdtmesh

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"example.com/crdtmesh/internal/testpb/opaque"
	"example.com/crdtmesh/internal/testpb/open"
)

// payments are messages in protobuf's JSON mapping.
var payments = []string{
	`{}`,
	`{"cardName":"","taxRate":0,"paidAt":"1970-01-01T00:00:00Z"}`,
	`{"id":"<ä>","amountCents":"9007199254740993","giftVoucher":{"serialCode":"a"},"lastStage":"STAGE_PAID","signedHash":"-_8",
	  "feeCents":{"bank_fee":"-1"},"paidAt":"2026-01-02T03:04:05.006Z","earnedVouchers":[{},{"serial_code":"b"}],"taxRate":"0.5"}`,
	`{"card_name":"visa","giftVoucher":null,"last_stage":7,"amount_cents":1e3,"extras":{"freeForm":{"twoWords":[1,null]}}}`,
	`{"extras":{"byYear":{"2026":{"serialCode":"c"}},"freeForm":null,"points":"9223372036854775807","trail":["STAGE_PAID",0],
	  "attachment":{"@type":"type.googleapis.com/google.protobuf.Timestamp","value":"2026-01-02T03:04:05Z"}}}`,
}

type ledger[M any] struct {
	Last    M
	All     []M
	ByDay   map[int]struct{ First [1]M }
	Version int `json:"version,string"`
}

func ledgerText(payment string) string {
	return strings.ReplaceAll(`{"Last":$,"All":[$,null],"ByDay":{"7":{"First":[$]}},"version":"2"}`, "$", payment)
}

func mapped[M proto.Message](t *testing.T, text string) M {
	t.Helper()
	message := (*new(M)).ProtoReflect().New().Interface()
	if err := protojson.Unmarshal([]byte(text), message); err != nil {
		t.Fatal(err)
	}
	return message.(M)
}

// readQueued decodes an argument as a host does for queued work.
func readQueued[T any](text string) (value T, err error) {
	if err = decodePayload(jsonType, wrap([]byte(text)), &value); err == nil {
		err = refuseUnknown(jsonType, wrap([]byte(text)), &value)
	}
	return value, err
}

func TestMessagesAreReadInBothFormsAndWrittenInTheGoForm(t *testing.T) {
	t.Run("open", checkForms[*open.Payment])
	t.Run("opaque", checkForms[*opaque.Payment])
}

func checkForms[M proto.Message](t *testing.T) {
	for _, payment := range payments {
		goForm, _ := json.Marshal(mapped[*open.Payment](t, payment))
		for _, text := range []string{payment, string(goForm)} {
			found, err := readQueued[ledger[M]](ledgerText(text))
			if err != nil || !proto.Equal(mapped[M](t, payment), found.Last) {
				t.Errorf("expected %s, got %v, %v", text, found.Last, err)
			}
			if written, err := marshalJSON([]any{found}); "["+ledgerText(string(goForm))+"]" != string(written) {
				t.Errorf("expected a ledger of %s, got %s, %v", goForm, written, err)
			}
			if stored := mustRead[M](mustHold(found.Last)); !proto.Equal(found.Last, stored) {
				t.Errorf("expected %s from a CRDT, got %v", text, stored)
			}
		}
	}
}

func TestEachFieldOfAMessageChoosesItsForm(t *testing.T) {
	t.Run("open", checkMixedForms[*open.Payment])
	t.Run("opaque", checkMixedForms[*opaque.Payment])
}

func checkMixedForms[M proto.Message](t *testing.T) {
	for text, expected := range map[string]string{
		`{"ID":"a","amountCents":1,"paid_at":{"seconds":5},"remark":1}`: `{"id":"a","amountCents":1,"paidAt":"1970-01-01T00:00:05Z"}`,
		`{"amount_cents":1,"amountCents":2}`:                            `{"amountCents":1}`,
		`{"cardName":"visa","PayMethod":null}`:                          `{"cardName":"visa"}`,
		`{"PayMethod":{"CardName":"visa"},"giftVoucher":{}}`:            `{"cardName":"visa"}`,
		`{"taxRate":"NaN","extras":{"byConsent":{"true":"a"}}}`:         `{"taxRate":"NaN","extras":{"byConsent":{"true":"a"}}}`,
		`{"XXX_raceDetectHookData":{},"XXX_presence":[1023]}`:           `{}`,
	} {
		var found M
		if err := unmarshalJSON([]byte(text), &found); err != nil || !proto.Equal(mapped[M](t, expected), found) {
			t.Errorf("%s: expected %s, got %v, %v", text, expected, found, err)
		}
	}
	for text, expected := range map[string]string{
		`{"last_stage":"STAGE_LOST"}`:                        "STAGE_LOST",
		`{"lastStage":"STAGE_LOST"}`:                         "STAGE_LOST",
		`{"PayMethod":{"CardName":"a"},"amount_cents":true}`: "amount_cents",
		`{"cardName":"a","giftVoucher":{}}`:                  "oneof pay_method",
		`{"PayMethod":"card"}`:                               "oneof",
		`{"giftVoucher":{"serialCode":"a","pin":1}}`:         `no field "PayMethod.GiftVoucher.pin"`,
		`{"PayMethod":{"Iban":"a"}}`:                         `no field "PayMethod"`,
	} {
		if _, err := readQueued[M](text); err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("%s: expected an error with %s, got %v", text, expected, err)
		}
	}
}

func TestStateOfAMessageKeepsTheFieldsOfOtherReleases(t *testing.T) {
	t.Run("open", checkUnknownFields[*open.Payment])
	t.Run("opaque", checkUnknownFields[*opaque.Payment])
}

func checkUnknownFields[M proto.Message](t *testing.T) {
	for _, each := range []struct{ stored, change, expected string }{
		{`{"amountCents":"1","cardName":"a","tip":2}`, `{"amountCents":3}`, `{"amount_cents":3,"PayMethod":{"CardName":"a"},"tip":2}`},
		{`{"PayMethod":{"Iban":"a"}}`, `{"id":"b"}`, `{"id":"b","PayMethod":{"Iban":"a"}}`},
		{`{"PayMethod":{"Iban":"a"}}`, `{"cardName":"b"}`, `{"PayMethod":{"CardName":"b"}}`},
		{`{"PayMethod":{"GiftVoucher":{"pin":1}}}`, `{"id":"b"}`, `{"id":"b","PayMethod":{"GiftVoucher":{"pin":1}}}`},
		{`{"PayMethod":{"GiftVoucher":{"pin":1}}}`, `{"cardName":"b"}`, `{"PayMethod":{"CardName":"b"}}`},
		{`{"earnedVouchers":[{"pin":1}]}`, `{"id":"b"}`, `{"id":"b","PayMethod":null,"earned_vouchers":[{"pin":1}]}`},
		{`{"XXX_raceDetectHookData":{},"XXX_presence":[1023]}`, `{"id":"b"}`, `{"id":"b","PayMethod":null}`},
	} {
		change := func(state *M) { proto.Merge(*state, mapped[M](t, each.change)) }
		if found, err := runTurn(jsonType, each.stored, change); each.expected != found {
			t.Errorf("expected %s, got %s, %v", each.expected, found, err)
		}
		var stored any
		_ = json.Unmarshal([]byte(each.stored), &stored)
		if found, _ := json.Marshal(editRegister(stored, change)); !isSameJSON([]byte(each.expected), found) {
			t.Errorf("expected %s in a register, got %s", each.expected, found)
		}
	}
}

func TestEmbeddedMessageIsStoredBesideTheFieldsOfItsStruct(t *testing.T) {
	type order struct {
		*opaque.Payment
		Note string
	}
	const expected = `{"id":"b","PayMethod":{"CardName":"a"},"Note":"c"}`
	if found, err := runTurn(jsonType, `{"cardName":"a","note":"c"}`, func(o *order) { o.SetId("b") }); expected != found {
		t.Errorf("expected %s, got %s, %v", expected, found, err)
	}
}

func TestReplyIsDecodedIntoAMessageOfItsType(t *testing.T) {
	typeURL, payload, _ := encodePayload(&open.Payment{Id: "a"})
	var reply open.Payment
	if err := decodePayload(typeURL, payload, &reply); "a" != reply.GetId() {
		t.Errorf("expected the payment, got %v, %v", &reply, err)
	}
	if err := decodePayload(typeURL, payload, &open.Voucher{}); err == nil {
		t.Error("expected a voucher to refuse a payment")
	}
}

// oneWay is written as text, which encoding/json cannot read into an integer.
type oneWay int

func (oneWay) MarshalText() ([]byte, error) { return []byte("text"), nil }

func TestTestActorFailsOnlyIfItsStoredStateCannotBeDecoded(t *testing.T) {
	type state struct {
		Cache  string `json:"-"`
		Number any
		Level  oneWay `json:",omitempty"`
	}
	tested := NewTestActor("shop", NewActor("till", Own[state]).Handle("set", func(_ context.Context, s *Opaque[state], level int) error {
		s.Value = state{"filled", 7, oneWay(level)}
		return nil
	}))
	for level, shouldFail := range []bool{false, true} {
		if _, err := tested.Call(t.Context(), "set", level); shouldFail != (err != nil) {
			t.Errorf("level %d: got %v", level, err)
		}
		if expected := (state{Number: 7.0}); !shouldFail && expected != tested.State.Value {
			t.Errorf("expected %v, got %v", expected, tested.State.Value)
		}
	}
}

// FuzzMessageJSON checks that both APIs read any text alike, and read back what they write.
func FuzzMessageJSON(f *testing.F) {
	for _, payment := range payments {
		f.Add(payment)
	}
	f.Add(`{"PayMethod":{"GiftVoucher":null},"earned_vouchers":[null],"paid_at":{"seconds":5},"extras":{"points":{"value":1}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		_, openErr := readQueued[*open.Payment](text)
		found, err := readQueued[*opaque.Payment](text)
		if (openErr == nil) != (err == nil) {
			t.Fatalf("the open API got %v, and the opaque one %v", openErr, err)
		}
		if written, writeErr := marshalJSON(found); err == nil && writeErr == nil {
			if again, err := readQueued[*opaque.Payment](string(written)); err != nil || !proto.Equal(found, again) {
				t.Fatalf("expected %v from %s, got %v, %v", found, written, again, err)
			}
		}
	})
}
