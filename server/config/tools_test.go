package config

import "testing"

// These tests give values as deployment tools write them.

func TestNumbersAsHelmWritesThem(t *testing.T) {
	file := &Document{Name: "f.yaml", Data: []byte("limits: [{name: a, rate: 1e+06/d, burst: 1e+06}]")}
	cfg, err := Merge(file, []string{"JATAH_MAX_KEYS=8.388608e+06"}, nil)
	if err != nil || cfg.Node.MaxKeys != 8388608 || cfg.Limits[0].Burst != 1e6 || cfg.Limits[0].Rate.Count != 1e6 {
		t.Errorf("%+v, %v", cfg, err)
	}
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
			t.Errorf("%s: %d, %v", text, cfg.Node.MaxMemory, err)
		}
	}
}

func TestSpaceAroundAVariableIsIgnored(t *testing.T) {
	cfg, err := Merge(nil, []string{"JATAH_STATE_DIR=/data ", "JATAH_HTTP=:80\r", "JATAH_NODE=\n"}, nil)
	if err != nil || cfg.Node.StateDir != "/data" || cfg.HTTP != ":80" || cfg.Node.Node != "" {
		t.Errorf("%+v, %v", cfg, err)
	}
}
