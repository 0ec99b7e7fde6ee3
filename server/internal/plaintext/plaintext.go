// Package plaintext reads text as other systems save it.
package plaintext

import (
	"bufio"
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader drops a byte order mark, converts the UTF-16 that PowerShell and Excel write to UTF-8, and turns the line
// breaks of Excel's "CSV (Macintosh)" into \n. Other bytes pass unchanged, even if they are not UTF-8.
func NewReader(r io.Reader) io.Reader {
	text := bufio.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)))
	head, _ := text.Peek(text.Size()) // the transformer repeats an error at the next read
	if bytes.IndexByte(head, '\n') < 0 && bytes.Count(head, []byte("\r")) > 1 {
		return carriageReturns{text}
	}
	return text
}

// carriageReturns reads a text whose lines end in \r.
type carriageReturns struct{ io.Reader }

func (c carriageReturns) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	for i, b := range p[:n] {
		if b == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}
