package config

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
)

func TestThePlansOfAConcurrencyLimitHaveAMax(t *testing.T) {
	read := func(fields string) (Config, error) {
		return Merge(&Document{"f.yaml", []byte("limits: [{name: jobs, " + fields + "}]")}, nil, nil)
	}
	const jobs = "algorithm: concurrency, max: 2, "
	want := spec.Spec{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2,
		Plans: map[string]spec.Plan{"pro": {Max: 10}}, Overrides: []spec.Override{{Key: "acme", Max: 25}}}
	cfg, err := read(jobs + "plans: {pro: {max: 10}}, overrides: [{key: acme, max: 25}]")
	if err != nil || !cfg.Limits[0].Equal(want) {
		t.Errorf("%+v, %v", cfg, err)
	}
	for fields, says := range map[string]string{
		jobs + "plans: {pro: {}}":                                             "`max: `",
		jobs + "plans: {pro: {max: 0}}":                                       "too small",
		jobs + "plans: {pro: {rate: 1/s}}":                                    "rate does not apply",
		jobs + "plans: {a: {max: 3}}, overrides: [{key: k, plan: a, max: 3}]": "keep the plan, or the quota",
		"rate: 1/s, plans: {pro: {max: 3}}":                                   "max does not apply",
		"rate: 1/s, overrides: [{key: k, rate: 2/s, max: 3}]":                 "max does not apply",
	} {
		if _, err := read(fields); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, which does not say %q", fields, err, says)
		}
	}
}

func TestAConcurrencyLimitHasAMaxAndNoRate(t *testing.T) {
	want := spec.Spec{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2, TTL: 30 * time.Second}
	file := &Document{
		"f.yaml", []byte("limits:\n  - name: jobs\n    algorithm: concurrency\n    max: 2\n    ttl: 30s\n"),
	}
	fromFile, err := Merge(file, nil, nil)
	if err != nil || len(fromFile.Limits) != 1 || !fromFile.Limits[0].Equal(want) {
		t.Errorf("from a file: %+v, %v", fromFile.Limits, err)
	}
	fromVariable, err := Merge(nil, []string{"JATAH_LIMITS=jobs=algorithm=concurrency,max=2,ttl=30s"}, nil)
	if err != nil || len(fromVariable.Limits) != 1 || !fromVariable.Limits[0].Equal(want) {
		t.Errorf("from a variable: %+v, %v", fromVariable.Limits, err)
	}
	for limit, says := range map[string]string{
		"jobs=algorithm=concurrency":                 "max is 0",
		"jobs=5/s,algorithm=concurrency,max=2":       "rate does not apply",
		"jobs=5/s,max=2":                             "max does not apply",
		"jobs=5/s,ttl=30s":                           "only the algorithm concurrency has a ttl",
		"jobs=algorithm=concurrency,max=0":           "too small",
		"jobs=algorithm=concurrency,max=1,ttl=never": "not a duration",
	} {
		if _, err := Merge(nil, []string{"JATAH_LIMITS=" + limit}, nil); err == nil ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, which does not say %q", limit, err, says)
		}
	}
}
