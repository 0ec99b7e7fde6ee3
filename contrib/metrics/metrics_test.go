package metrics

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/inspect"
)

func TestAMemberThatHasLostItsLease(t *testing.T) {
	info := inspect.Info{Node: "n1", Ready: true, K: 2, Epoch: 7, Leader: "n2", Members: []inspect.MemberInfo{
		{Name: "n1", State: inspect.Alive, Self: true, InView: true},
		{Name: "n2", State: inspect.Alive, InView: true, Unresponsive: true},
		{Name: "n3", State: inspect.Alive},
		{Name: "n4", State: inspect.Failed},
		{Name: "n5", State: inspect.Alive, IsInstance: true},
	}}
	info.UnderReplicated = 5
	info.Loss = inspect.Loss{Partitions: 6, At: 7e9}
	got := map[string]float64{}
	for _, m := range ofSnapshot(inspector.FullStats{}, info) {
		for _, sample := range m.Samples {
			got[m.Prometheus] = sample.Value
		}
	}
	for name, want := range map[string]float64{
		"ready": 1, "leased": 0, "leader": 0, "leader_known": 1, "membership_epoch": 7, "members_counted": 2,
		"members_outside_view": 1, "members_unresponsive": 1, "partitions_under_replicated": 5,
		"partitions_lost": 6, "last_loss_timestamp_seconds": 7,
	} {
		if v, ok := got[name]; !ok || v != want {
			t.Errorf("%v is %v, want %v", name, v, want)
		}
	}
}

func TestSignsOfOverload(t *testing.T) {
	all := ofSnapshot(inspector.FullStats{Forward: inspect.ForwardStats{Late: 3}, Suspensions: 4}, inspect.Info{})
	for name, want := range map[string]Sample{
		"forward_failures_total":      {Value: 3, Labels: []string{"late"}},
		"allowance_suspensions_total": {Value: 4},
	} {
		i := slices.IndexFunc(all, func(m Metric) bool { return m.Prometheus == name })
		isWanted := func(s Sample) bool { return s.Value == want.Value && slices.Equal(s.Labels, want.Labels) }
		if i < 0 || !slices.ContainsFunc(all[i].Samples, isWanted) {
			t.Errorf("%s lacks the sample %v", name, want)
		}
	}
}
