// Package bandwidth paces an [io.Reader] or an [io.Writer] under a limit, at one token per byte. All streams with the
// same key share its rate, on whichever nodes they run.
//
// Buffers may have any size. Bytes pass in chunks of at most 64 KiB and an eighth of the burst, and each chunk is one
// call of [jatah.Limiter.Wait].
//
// Use a [jatah.TokenBucket] with one rate, under which the streams of all nodes take turns. Under a window the total
// holds too, but a stream at the key's owner can starve those at other nodes.
package bandwidth

import (
	"context"
	"errors"
	"io"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
)

const (
	// maxChunk keeps a stream smooth under a large burst. It is in bytes.
	maxChunk = 64 << 10
	// chunksPerBurst keeps chunks well below the burst. A stream that waited for a full bucket would lose the refill
	// during each round trip to the owner.
	chunksPerBurst = 8
)

// NewReader returns a reader that reads at most one chunk from r, and then waits for as many tokens as it got bytes.
// The reader is not safe for concurrent use.
//
// Read returns the errors of r and of [jatah.Limiter.Wait]. If a wait fails, Read returns the chunk with the error, and
// all later calls fail too. Only after [jatah.ErrUnknownLimit] do they wait for that chunk again, so reading goes on
// once the limit is defined. The end of ctx interrupts a wait, but not a call of r.
func NewReader(ctx context.Context, r io.Reader, limiter *jatah.Limiter, key string) io.Reader {
	return &reader{pacer: pacer{ctx, limiter, key}, from: r}
}

// NewWriter returns a writer that waits for the tokens of each chunk, and then writes the chunk to w. The writer is
// not safe for concurrent use.
//
// Write returns the errors of w and of [jatah.Limiter.Wait], with the number of bytes written. The tokens of a chunk
// that fails stay spent. The end of ctx interrupts a wait, but not a call of w.
func NewWriter(ctx context.Context, w io.Writer, limiter *jatah.Limiter, key string) io.Writer {
	return &writer{pacer: pacer{ctx, limiter, key}, to: w}
}

type reader struct {
	pacer
	from io.Reader
	err  error // of a failed wait. It lasts because io.ReadFull drops an error that comes with enough bytes.
	last int   // the bytes of the last chunk
}

func (r *reader) Read(buf []byte) (int, error) {
	if errors.Is(r.err, jatah.ErrUnknownLimit) {
		r.err = r.wait(r.last)
	}
	if r.err == nil {
		r.err = r.ctx.Err()
	}
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.from.Read(r.chunk(buf))
	r.last = n
	if r.err = r.wait(n); r.err != nil {
		return n, r.err
	}
	return n, err
}

type writer struct {
	pacer
	to io.Writer
}

func (w *writer) Write(buf []byte) (written int, err error) {
	for written < len(buf) {
		chunk := w.chunk(buf[written:])
		if err := w.wait(len(chunk)); err != nil {
			return written, err
		}
		n, err := w.to.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
		if n < len(chunk) {
			return written, io.ErrShortWrite
		}
	}
	return written, nil
}

// A pacer splits a stream into chunks and waits for their tokens.
type pacer struct {
	ctx     context.Context
	limiter *jatah.Limiter
	key     string
}

// chunk returns the first chunk of buf, under the current quotas of the key and of the limit's parents.
func (p *pacer) chunk(buf []byte) []byte {
	size := int64(min(len(buf), maxChunk))
	own := (*core.Limiter)(p.limiter)
	if guarantee := own.Guarantee(p.key); guarantee != nil {
		// A chunk above the guarantee's burst could pass only on the parent's spare tokens, and so could starve.
		size = min(size, max(1, guarantee.Capacity()/chunksPerBurst))
	}
	for l := own.For(p.key); l != nil; l = l.Parent() {
		if burst := l.Capacity(); burst > 0 {
			size = min(size, max(1, burst/chunksPerBurst))
		}
	}
	return buf[:size]
}

// wait takes n tokens. It takes them in parts if they exceed a node's share in mode split, or a quota that has shrunk.
func (p *pacer) wait(n int) error {
	for part := n; n > 0; part = min(part, n) {
		switch d := p.limiter.Wait(p.ctx, p.key, int64(part)); {
		case d.OK:
			n -= part
		case errors.Is(d.Err, jatah.ErrImpossible) && !d.Blocked && part > 1:
			part /= 2
		default:
			return d.Err
		}
	}
	return nil
}
