package jatah_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

func TestSettingsWithoutEffectAreLogged(t *testing.T) {
	for want, cfg := range map[string]jatah.Config{
		"remove Secret":    {Secret: make([]byte, 16)},
		"remove Advertise": {Advertise: "10.0.0.1:7946"},
		"set StateDir":     {StateInterval: time.Second},
		"no allowances": {Limits: []jatah.Limit{{Name: "a", Rate: jatah.PerDay(9), Mode: jatah.Hybrid,
			Fallback: jatah.FallbackWait}}},
		"mode hybrid": {Limits: []jatah.Limit{
			{Name: "a", Rate: jatah.PerDay(9), Mode: jatah.Hybrid, Algorithm: jatah.LeakyBucket, Queue: 1}}},
	} {
		var log strings.Builder
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		node, err := jatah.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Close(); err != nil || !strings.Contains(log.String(), want) {
			t.Errorf("want %q in the log: %v\n%s", want, err, &log)
		}
	}
}
