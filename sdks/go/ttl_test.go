package crdtmesh

import (
	"strings"
	"testing"
	"time"
)

func TestTemplateDeclaresItsTTLInSeconds(t *testing.T) {
	defined, err := NewActor("cart", ORSet[string]).Template().TTL(30 * 24 * time.Hour).definition("shop")
	if err != nil {
		t.Fatal(err)
	}
	if got := defined.declared.GetMetadata().GetTags()["crdtmesh.ttl"]; got != "2592000.000s" {
		t.Errorf("got the tag %q", got)
	}
}

func TestTTLIsRefusedForAnActorThatCannotExpire(t *testing.T) {
	for cause, actor := range map[string]Hosted{
		"1ms or more":      NewActor("cart", PNCounter).Template().TTL(0),
		"needs a template": NewActor("cart", PNCounter).TTL(time.Hour),
		"has no state":     NewActor("cart", Stateless).Template().TTL(time.Hour),
		"BoundedCounter":   NewActor("cart", BoundedCounter).Template().TTL(time.Hour),
	} {
		if _, err := actor.definition("shop"); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("expected an error with %q, got %v", cause, err)
		}
	}
}
