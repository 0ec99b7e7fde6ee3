package membership

import (
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/ring"
)

func TestGoldenOfAHeartbeat(t *testing.T) {
	for name, sample := range map[string]heartbeat{
		"heartbeat":            {Process: 1, Sent: 2, Echo: 3, Unleased: true, EchoDelay: 4},
		"heartbeat-moves-bulk": {Process: 1, Sent: 2, MovesBulk: true},
		"heartbeat-farthest":   {Process: 1, Sent: 2, Farthest: 5},
		"heartbeat-cpu-period": {Process: 1, Sent: 2, CPUPeriod: 6},
		"heartbeat-retention":  {Process: 1, Sent: 2, Retention: 7},
	} {
		golden.Both(t, name, sample.encode(), sample, func(b []byte) (got heartbeat, err error) {
			err = wire.Unmarshal(b[1:], &got) // after the kind
			return got, err
		})
	}
}

// Each node works out owners and backups by itself, so all versions must place alike.
func TestGoldenOfPlacements(t *testing.T) {
	for _, zones := range []string{"---", "aabbcc", "aa--", "aabcdef", "aaabbcdefg"} {
		p := place(inZones(zones))
		var names []byte
		for i := range ring.DefaultPartitions {
			names = fmt.Append(names, p.owner(i), p.backup(i))
		}
		golden.Value(t, "placement-"+zones, crc32.ChecksumIEEE(names))
	}
}
