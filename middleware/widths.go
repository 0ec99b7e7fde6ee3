package middleware

import (
	"slices"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// declareWidths tells the node how much of the client's address is in the keys of each limit, so that the node can
// reject a block that would match none of them. The node forgets the widths of the set replaced, which may be nil.
func (rs *RuleSet) declareWidths(replaced *RuleSet) {
	byLimit := map[string]cidr.Widths{}
	for _, r := range rs.rules {
		for i := range r.Limits {
			u := &r.Limits[i]
			byLimit[u.name] = byLimit[u.name].Finest(rs.widthsOf(u))
		}
	}
	rs.withdrawWidths = rs.node.AddAddressWidths(byLimit)
	if replaced != nil {
		replaced.withdrawWidths()
	}
}

func (rs *RuleSet) widthsOf(u *RuleLimit) cidr.Widths {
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
	return w
}
