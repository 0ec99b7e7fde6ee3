package config

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These tests give values as deployment tools write them.

func TestNumbersAsHelmWritesThem(t *testing.T) {
	cfg := mustMerge(t, "limits: [{name: a, rate: 1e+06/d, burst: 1e+06}]", "JATAH_MAX_KEYS=8.388608e+06")
	expect.Equal(t, "max_keys", cfg.Node.MaxKeys, 8388608)
	expect.Equal(t, "burst", cfg.Limits[0].Burst, 1e6)
	expect.Equal(t, "rate", cfg.Limits[0].Rate.Count, 1e6)
	for _, bad := range []string{"1.25e1", "1e99", "1e-1"} {
		if _, err := Merge(nil, []string{"JATAH_MAX_KEYS=" + bad}, nil); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestMemoryAsKubernetesWritesIt(t *testing.T) {
	for text, want := range map[string]int64{
		"512Mi": 512 << 20, "1G": 1e9, "1.2Gi": 1288490188, "129e6": 129e6,
		"512m": 0, // Docker means mebibytes, Kubernetes thousandths of a byte
	} {
		cfg, err := Merge(nil, []string{"JATAH_MAX_MEMORY=" + text}, nil)
		if cfg.Node.MaxMemory != want || (err != nil) != (want == 0) {
			t.Errorf("%s: got %d, %v, want %d", text, cfg.Node.MaxMemory, err, want)
		}
	}
}

func TestSpaceAroundAVariableIsIgnored(t *testing.T) {
	cfg := mustMerge(t, "", "JATAH_STATE_DIR=/data ", "JATAH_HTTP=localhost:80\r", "JATAH_NODE=\n")
	expect.Equal(t, "state_dir", cfg.Node.StateDir, "/data")
	expect.Equal(t, "http", cfg.HTTP, "localhost:80")
	expect.Equal(t, "node", cfg.Node.Node, "")
}
