package crdtmesh

import "testing"

func TestTurnIsReportedOnlyOnceItsActorHasAProcessor(t *testing.T) {
	var counted starts
	counted.awaitWorker()
	if counted.read(3, true) {
		t.Error("a report is due while an actor waits")
	}
	if started, _ := counted.take(); started != 2 {
		t.Errorf("expected 2 started turns, got %d", started)
	}
	if !counted.gotWorker() {
		t.Error("no report is due for the last turn")
	}
	if started, _ := counted.take(); started != 1 {
		t.Errorf("expected 1 started turn, got %d", started)
	}
	if counted.read(0, true) {
		t.Error("a report is due although all turns are reported")
	}
}
