package middleware

import (
	"slices"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// declareWidths tells the node how much of the client's address is in the keys of u, so that the node can reject a
// block that would match none of them.
func (rs *RuleSet) declareWidths(u *RuleLimit) {
	ofByIP := cidr.Widths{IPv4: 32, IPv6: rs.client.IPv6Prefix()}
	var w cidr.Widths
	for _, part := range u.parts {
		switch {
		case part == ByIP:
			w = w.Finest(ofByIP)
		case part.keyPart != nil:
			w = w.Finest(part.subnet)
		}
	}
	hasKind := func(is func(termKind) bool) bool {
		return slices.ContainsFunc(u.parts, func(part Key) bool { return is(part.needs().kind) })
	}
	switch {
	case w != cidr.Widths{}:
	case hasKind(func(k termKind) bool { return k == unknown }): // a KeyFunc may return any address
		w = cidr.Widths{IPv4: 32, IPv6: 128}
	case hasKind(func(k termKind) bool { return k != always }): // see noKey
		w = ofByIP
	}
	rs.node.Core().AddressWidths.Add(u.name, w)
}
