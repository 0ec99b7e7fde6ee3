package ring

import "testing"

func TestSlotsAreThoseOfRedisCluster(t *testing.T) {
	for key, want := range map[string]int{
		"": 0, "123456789": 0x31c3, "foo": 12182, "a{foo}b{c}": 12182, "}{foo}": 12182, "{{foo}}": Slot("{foo"),
	} {
		if got := Slot(key); got != want {
			t.Errorf("the slot of %q is %d, want %d", key, got, want)
		}
	}
	if got := Slot("{}{foo}"); got == 0 || got == 12182 {
		t.Error("after an empty tag the whole key must count")
	}
}
