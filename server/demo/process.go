package demo

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// process is one node of the demo: this executable, run again with `serve`.
type process struct {
	*proc.Process // nil if it could not be started
	name, http    string
	spec          proc.Spec
}

// start runs the process; it does not wait until the node is ready.
func (p *process) start(ctx context.Context) (err error) {
	p.Process, err = proc.Start(ctx, p.spec)
	return err
}

// ready waits until the node says that it may get requests.
func (p *process) ready(ctx context.Context) error {
	return p.WaitReady(ctx, proc.HTTPReady("http://"+p.http+"/readyz"))
}

// pauses reads from the node's metrics how often the process stood still. It returns 0 if the node does not answer.
func (p *process) pauses() int {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	n, _ := proc.Metric(ctx, p.http, "jatah_pauses_total")
	return int(n)
}
