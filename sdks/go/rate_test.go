package crdtmesh

import (
	"strings"
	"testing"
)

func TestRateWarnsOnlyOnAnActorWithAState(t *testing.T) {
	logged := capturedLog(t)
	NewActor("plain", Stateless).Rate("send", "1/m")
	expectEqual(t, "", logged.String())
	NewActor("counted", PNCounter).Rate("send", "1/m")
	NewActor("own", Own[cartLine]).Rate("send", "1/m")
	expectEqual(t, 2, strings.Count(logged.String(), "the rate of send has no effect"))
}
