package core

import (
	"context"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Ended is the channel of Done for work that holds nothing. It is closed.
var Ended = func() <-chan struct{} {
	ended := make(chan struct{})
	close(ended)
	return ended
}()

// A Watch tells the holder of permits when it may have lost one. The zero value costs nothing until Done is called.
type Watch struct {
	mu   sync.Mutex
	done <-chan struct{}
	end  context.CancelFunc
}

// Done returns a channel that is closed when one of the permits may be lost, their node closes, or Stop is called.
// Only the permits of the first call count.
func (w *Watch) Done(permits ...*hybrid.Permit) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.done != nil {
		return w.done
	}
	held := context.Background() // without a permit that expires, a context of the node would keep a forgotten Watch
	if len(permits) > 0 {
		held = hybrid.EngineOf(permits[0].Limiter()).Limits.Waits
	}
	held, w.end = context.WithCancel(held)
	w.done = held.Done()
	for _, p := range permits {
		endWhenUnsure(held, w.end, p)
	}
	return w.done
}

// endWhenUnsure is no method, because its timer must not keep the holder of the Watch from being collected. It looks at
// least once a second, because a renewal may find the permit lost.
func endWhenUnsure(held context.Context, end context.CancelFunc, p *hybrid.Permit) {
	if left := p.SureFor(); left > 0 && held.Err() == nil {
		time.AfterFunc(min(left, time.Second), func() { endWhenUnsure(held, end, p) })
	} else {
		end()
	}
}

// Stop closes the channel of Done.
func (w *Watch) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end != nil {
		w.end()
	} else {
		w.done = Ended
	}
}
