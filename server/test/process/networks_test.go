package process

import (
	"net/http"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestARuleExemptsANetworkAndACommandBlocksOne(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	nodes := startCluster(t, 3, patient, "--config", writeFile(t, t.TempDir(), "jatah.yaml", `
limits: [{name: api, rate: 3/h}]
trusted_proxies: [127.0.0.1]
edge:
  rules:
    - {name: office, address: [198.51.100.64/26, "2001:db8:a::/48"], exempt: true}
    - {name: visitors, limits: [{limit: api, key: address}]}
`))
	for _, network := range []string{"203.0.112.0/22", "2001:db8:b000::/36"} {
		expectCommand(t, 0, "", "block", "api", network, "--addr", nodes[0].http)
	}
	for _, n := range nodes {
		wait(t, "both blocks", func() bool {
			var page struct{ Total int }
			return n.read("/v1/overrides", &page) == nil && page.Total == 2
		})
	}
	for address, want := range map[string]int{
		"198.51.100.64": 6, "198.51.100.128": 3, "2001:db8:a:5::1": 6,
		"203.0.115.9": 0, "203.0.116.9": 3, "2001:db8:bfff::1": 0, "2001:db8:c000::1": 3,
	} {
		passed := 0
		for i := range 6 {
			url := "http://" + nodes[i%len(nodes)].http + "/v1/forward-auth"
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil) // the URL is valid
			r.Header = http.Header{
				"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}, "X-Forwarded-For": {address},
			}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				passed++
			}
		}
		expect.Equal(t, "the requests of "+address+" that pass", passed, want)
	}
}
