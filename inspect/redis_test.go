package inspect

import "testing"

func TestDoctorFindsAMemberWithoutRedisCommands(t *testing.T) {
	w := review{reports: map[string]*checkup{"a": {Redis: RedisStats{Serving: true}}, "embedded": {}}}
	if w.checkRedis(); len(w.out) != 0 {
		t.Errorf("without any port: %+v", w.out)
	}
	w.info.Members = []MemberInfo{{Name: "a", Redis: "10.0.0.1:6379"}}
	if w.checkRedis(); len(w.out) != 2 || !w.out[0].Note || w.out[1].Note || w.out[1].Nodes[0] != "embedded" {
		t.Errorf("with a port: %+v", w.out)
	}
}
