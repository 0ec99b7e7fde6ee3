package members

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/kept"
	"github.com/jatah-io/jatah/internal/wire"
)

func TestKeptBytesOfAHeartbeat(t *testing.T) {
	sample := heartbeat{process: 1, sent: 2, echo: 3, unleased: true, held: 4}
	kept.Fields(t, "heartbeat", sample, sample.write, func(in *wire.Reader) heartbeat {
		in.Uint() // the kind
		return readHeartbeat(in)
	})
}
