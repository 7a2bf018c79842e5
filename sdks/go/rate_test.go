package crdtmesh

import (
	"strings"
	"testing"
)

func TestRateIsRefusedOnlyOnAnActorWithAState(t *testing.T) {
	expectEqual(t, true, NewActor("plain", Stateless).Rate("send", "1/m").err == nil)
	counted, own := NewActor("counted", PNCounter).Rate("send", "1/m"), NewActor("own", Own[cartLine]).Rate("send", "1/m")
	for _, err := range []error{counted.err, own.err} {
		expectEqual(t, true, err != nil && strings.Contains(err.Error(), "the rate of send cannot apply"))
	}
}
