package cli

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/server/internal/envoy/rules"
)

func TestTheListFoldsOnlyTheLimitsOfWholeDomains(t *testing.T) {
	const rule = "\ndescriptors: [{key: day, rate_limit: {unit: day, requests_per_unit: 1}}]"
	set, err := rules.Parse(
		rules.File{Name: "a", Data: []byte("domain: shop" + rule)},
		rules.File{Name: "b", Data: []byte("domain: shop.example" + rule)})
	if err != nil {
		t.Fatal(err)
	}
	var all []client.Limit
	for _, l := range set.Limits() {
		var body client.Limit
		body.Name, body.Rate = l.Name, l.Rate.String()
		all = append(all, body)
	}
	rest, folded := foldEnvoyLimits(all)
	if len(rest) != 2 || rest[0].Name != "envoy:shop:day:day" {
		t.Errorf("the list has %v, want the limits of the two rules", rest)
	}
	if len(folded) != 2 || !slices.Contains(folded, "envoy:shop:") {
		t.Errorf("folded %q, want one name for each domain", folded)
	}
}
