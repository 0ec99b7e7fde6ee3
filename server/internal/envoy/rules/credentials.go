package rules

import (
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// Values become keys, which operators can read. So a file must say whether the values of a descriptor key that seems to
// hold a credential are hashed. Hashing them silently would lose their usage, and their blocks would stop matching.
//
// The choice applies to that key in the whole domain, because rules with the same keys share their counts.

// readHashed records the field hashed of a descriptor with the given key.
func (p *parser) readHashed(g group, key string) {
	if g.lacks("hashed") {
		return
	}
	d, hashed := p.set.domains[p.domain], g.flag("hashed")
	if earlier, chosen := d.hashed[key]; chosen && earlier != hashed {
		p.fail(g.fields["hashed"], "another descriptor with the key %q says hashed: %t: make them agree", key, earlier)
	}
	d.hashed[key] = hashed
}

// Hashes reports whether the keys of one of the set's rules have a hashed part.
func (s *Set) Hashes(r *RateLimit) bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return s.domains[r.Domain].hashed[e.Key] })
}

// checkCredentials rejects the first rule that counts by each such key, unless a descriptor has made the choice.
func (p *parser) checkCredentials() {
	type domainKey struct{ domain, key string }
	reported := map[domainKey]bool{}
	for _, r := range p.set.rules {
		for _, entry := range r.Entries {
			id := domainKey{r.Domain, entry.Key}
			_, chosen := p.set.domains[r.Domain].hashed[entry.Key]
			if r.Kind == Unlimited || chosen || reported[id] || !web.NamesCredential(entry.Key) {
				continue
			}
			reported[id] = true
			p.problems = append(p.problems, Problem{Place: r.Place, Text: fmt.Sprintf("%q seems to be a credential, and its "+
				"values appear in the dashboard, the HTTP API, logs and state files: write hashed: true beside key: %[1]s, "+
				"or hashed: false if operators may see them", entry.Key)})
		}
	}
}
