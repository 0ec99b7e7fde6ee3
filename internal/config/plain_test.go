package config

import (
	"errors"
	"regexp"
	"testing"
)

// Each case reaches another error of another package.
func TestProblemsDoNotNameGoPackages(t *testing.T) {
	goPrefix := regexp.MustCompile(`(jatah|bucket|clientip): `)
	for _, c := range []Setting{
		{Field: "limits", Value: "a b=1/s"},
		{Field: "limits", Value: "a=1/x"},
		{Field: "limits", Value: "a=1/s+1/x"},
		{Field: "limits", Value: "a=1/2y"},
		{Field: "limits", Value: "a=1/y,burst=1000"},
		{Field: "limits", Value: "a=1/s,queue=5"},
		{Field: "limits", Value: "a=1/s,ttl=5s"},
		{Field: "limits", Value: "a=1/s,timezone=Nowhere"},
		{Field: "limits", Value: "a=1/s,parent=b;b=1/s,parent=a"},
		{Field: "cluster.grace", Value: "soon"},
		{Field: "edge.trusted_proxies", Value: "10.0.0.1/8"},
	} {
		_, err := Merge(nil, nil, []Setting{c})
		if !errors.Is(err, ErrInvalid) || goPrefix.MatchString(err.Error()) {
			t.Errorf("%s: %s: %v", c.Field, c.Value, err)
		}
	}
}
