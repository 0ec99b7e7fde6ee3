package explain

import (
	"context"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/spec"
)

// widenWorkers is how many lookups of WidenBlocks wait for other nodes at a time. A list may have thousands of blocks.
const widenWorkers = 64

// WidenBlocks returns the overrides with each block of one IPv6 address changed to the key by which the limit's rules
// count that client, which is its /64 by default. An address that a caller uses as a key stays. So do all addresses if
// the rules count only subnets, because the block would then hit other clients too.
func (x *Explainer) WidenBlocks(ctx context.Context, limit string, all []spec.Override) []spec.Override {
	if !slices.ContainsFunc(all, blocksOneIPv6Address) {
		return all
	}
	widths := x.collectWidths(ctx, limit).Widths
	if countsClients := widths.IPv4 == 32; !countsClients {
		return all
	}
	all = slices.Clone(all)
	parallel.All(widenWorkers, len(all), func(i int) {
		o := &all[i]
		if blocksOneIPv6Address(*o) && whyUnmatched(widths, o.Key) != "" && !x.probe(ctx, limit, o.Key).InUse {
			client := widths.Counted(cidr.Parse(o.Key).Addr())
			if o.Key = client.String(); client.IsSingleIP() {
				o.Key = client.Addr().String()
			}
		}
	})
	return all
}

func blocksOneIPv6Address(o spec.Override) bool {
	return o.Block && strings.Contains(o.Key, ":") && cidr.Parse(o.Key).IsSingleIP()
}
