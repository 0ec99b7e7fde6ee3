package jatahprom

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/inspect"
)

func TestAMemberThatHasLostItsLease(t *testing.T) {
	info := inspect.Info{Node: "n1", Ready: true, K: 2, Epoch: 7, Leader: "n2", Members: []inspect.MemberInfo{
		{Name: "n1", State: inspect.Alive, Self: true, InView: true},
		{Name: "n2", State: inspect.Alive, InView: true, Unresponsive: true},
		{Name: "n3", State: inspect.Alive},
		{Name: "n4", State: inspect.Failed},
	}}
	info.UnderReplicated = 5
	d, got := newMemberDescs(), map[*prometheus.Desc]float64{}
	d.collect(info, func(desc *prometheus.Desc, v float64, _ ...string) { got[desc] = v })
	for desc, want := range map[*prometheus.Desc]float64{
		d.ready: 1, d.leased: 0, d.coordinator: 0, d.known: 1, d.table: 7, d.counted: 2, d.outside: 1, d.silent: 1,
		d.underReplicated: 5,
	} {
		if v, ok := got[desc]; !ok || v != want {
			t.Errorf("%v is %v, want %v", desc, v, want)
		}
	}
}
