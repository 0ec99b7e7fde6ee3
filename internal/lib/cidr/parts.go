package cidr

import (
	"iter"
	"net/netip"

	"github.com/jatah-io/jatah/internal/lib/keys"
)

// Parts yields the parts of a joined key that are addresses or networks. A key of one part has none.
func Parts(key string) iter.Seq2[string, netip.Prefix] {
	return func(yield func(string, netip.Prefix) bool) {
		for part := range keys.Parts(key) {
			if address := Parse(part); address.IsValid() && !yield(part, address) {
				return
			}
		}
	}
}

// maxKept bounds the result of Kept, so that it fits into a key beside a digest.
const maxKept = 8

// Kept returns the parts that must stay when an overlong key is replaced with its digest. Without its address, a client
// could escape a block by sending a long value for another part.
func Kept(key string) (addresses []string) {
	for part := range Parts(key) {
		if len(addresses) < maxKept {
			addresses = append(addresses, part)
		}
	}
	return addresses
}

// Widths has the numbers of leading bits of an address that a key keeps. With the zero value, it has no address.
type Widths struct{ IPv4, IPv6 int }

// Finest returns the larger width for each family.
func (w Widths) Finest(other Widths) Widths {
	return Widths{IPv4: max(w.IPv4, other.IPv4), IPv6: max(w.IPv6, other.IPv6)}
}

// Counted returns the network that a key has in place of an address.
func (w Widths) Counted(address netip.Addr) netip.Prefix {
	if address.Is4() {
		return netip.PrefixFrom(address, w.IPv4).Masked()
	}
	return netip.PrefixFrom(address, w.IPv6).Masked()
}
