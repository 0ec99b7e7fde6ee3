package membership

import (
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/kept"
	"github.com/jatah-io/jatah/internal/wire"
)

func TestKeptBytesOfAHeartbeat(t *testing.T) {
	read := func(in *wire.Reader) heartbeat {
		in.Uint() // the kind
		return readHeartbeat(in)
	}
	sample := heartbeat{process: 1, sent: 2, echo: 3, unleased: true, held: 4}
	kept.Fields(t, "heartbeat", sample, sample.write, read)
	busy := heartbeat{process: 1, sent: 2, movesBulk: true}
	kept.Fields(t, "heartbeat-moves-bulk", busy, busy.write, read)
}

// Each node works out owners and backups by itself, so all versions must place alike.
func TestKeptBytesOfPlacements(t *testing.T) {
	for _, zones := range []string{"---", "aabbcc", "aa--", "aabcdef", "aaabbcdefg"} {
		p := place(inZones(zones))
		var names []byte
		for i := range p.ring.Partitions() + 1 {
			names = fmt.Append(names, p.owner(i), p.backup(i))
		}
		kept.Value(t, "placement-"+zones, crc32.ChecksumIEEE(names))
	}
}
