package crdtmesh

// idleWorkersMax limits the idle goroutines that are kept for running actors' turns.
const idleWorkersMax = 64

// begin hands an actor's queue to an idle worker, or starts a new one. Workers are reused because growing a new
// goroutine's stack costs as much as a handler.
func (t *turns) begin(busy *cell) {
	t.answers.starts.awaitWorker()
	select {
	case t.busy <- busy:
	default:
		go func() {
			t.gotWorker()
			t.workOn(busy)
		}()
	}
}

func (t *turns) gotWorker() {
	if t.answers.starts.gotWorker() {
		t.answers.wake()
	}
}

func (t *turns) workOn(busy *cell) {
	isDone := false
	defer func() {
		if !isDone { // a handler called runtime.Goexit
			go t.workOn(busy)
		}
	}()
	for busy != nil {
		busy.work()
		busy = t.nextBusy()
	}
	isDone = true
}

// nextBusy waits for an actor with work. It returns nil if enough workers are idle, or the stream has ended.
func (t *turns) nextBusy() *cell {
	defer t.idle.Add(-1)
	if t.idle.Add(1) > idleWorkersMax {
		return nil
	}
	select {
	case busy := <-t.busy:
		t.gotWorker()
		return busy
	case <-t.life.Done():
		return nil
	}
}
