package crdtmesh

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"example.com/crdtmesh/internal/wire"
)

const (
	// stepPeriod is the minimum time between two progress reports of a running job.
	stepPeriod = 250 * time.Millisecond
	// stepTextSizeMax holds the 256 characters that the node stores.
	stepTextSizeMax = 4 * 256
)

// Progress reports a job's progress to waiting clients: a fraction from 0 to 1, and the current step. It does nothing
// outside a job, and may be called at any rate and from any goroutine.
func (t *Turn) Progress(fraction float64, text string) {
	if !(fraction >= 0 && fraction <= 1) {
		panic(fmt.Sprintf("expected a fraction from 0 to 1, got %v", fraction))
	}
	if t.progress != nil {
		t.progress.report(Step{fraction, text})
	}
}

// progress rate-limits the reports of one job. The latest report is always sent, at the end of a period or of the job.
type progress struct {
	turn    uint64
	answers *answers

	mutex     sync.Mutex
	latest    Step
	isUnsent  bool
	isPausing bool // less than stepPeriod has passed since a report was sent
	isOver    bool
}

func (p *progress) report(step Step) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.latest, p.isUnsent = step, !p.isOver
	if !p.isPausing {
		p.sendAndPause()
	}
}

func (p *progress) endPause() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.sendAndPause()
}

func (p *progress) sendAndPause() {
	if p.isPausing = p.isUnsent; p.isPausing {
		p.send()
		time.AfterFunc(stepPeriod, p.endPause)
	}
}

// end queues the last report. Call it before the job's answer is queued. It does nothing on nil, which is not a job.
func (p *progress) end() {
	if p == nil {
		return
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.isOver = true; p.isUnsent {
		p.send()
	}
}

func (p *progress) send() {
	p.isUnsent = false
	text := strings.ToValidUTF8(p.latest.Text[:min(len(p.latest.Text), stepTextSizeMax)], "\ufffd")
	p.answers.addStep(&wire.JobStep{Turn: p.turn, Fraction: p.latest.Fraction, Text: text})
}
