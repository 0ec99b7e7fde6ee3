package inspect

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestDoctorFindsAMemberWithoutRedisCommands(t *testing.T) {
	w := review{reports: map[string]*checkup{"a": {Redis: RedisStats{Serving: true}}, "embedded": {}}}
	if w.checkRedis(); len(w.out) != 0 {
		t.Errorf("without any port: %+v", w.out)
	}
	w.info.Members = []MemberInfo{{Name: "a", Redis: "10.0.0.1:6379"}}
	if w.checkRedis(); len(w.out) != 2 {
		t.Fatalf("with a port: got %+v, want two findings", w.out)
	}
	expect.Has(t, "first finding", w.out[0], expect.Values{"Note": true})
	expect.Has(t, "second finding", w.out[1], expect.Values{"Note": false, "Nodes": []string{"embedded"}})
}
