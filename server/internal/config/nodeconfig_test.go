package config

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/nodeconfig"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestASeedNeedsAHostAndAPort(t *testing.T) {
	for _, seed := range []string{":7946", "jatah:0", "10.0.0.256"} {
		_, err := nodeconfig.FromEnv([]string{"JATAH_CLUSTER_JOIN=" + seed})
		expect.ErrorSays(t, seed, err, cluster.ErrConfig, "is not an address")
	}
}

// A template writes an empty text for a second secret that is not set.
func TestAnEmptySecretIsSkipped(t *testing.T) {
	secrets := new(nodeconfig.Cluster).Secret
	expect.Is(t, "UnmarshalList", secrets.UnmarshalList([]string{strings.Repeat("A", 32), ""}), nil)
	expect.Equal(t, "secrets", len(secrets), 1)
}
