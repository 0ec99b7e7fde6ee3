package cli

import "testing"

func TestProgressOfLogs(t *testing.T) {
	for _, c := range []struct {
		read, size int64
		hasPipe    bool
		want       string
	}{
		{0, 4e6, false, "reading [                              ] 0% of 4.0 MB"},
		{2e6, 4e6, false, "reading [###############               ] 50% of 4.0 MB"},
		{5e6, 4e6, false, "replaying the requests"},
		{0, 0, false, "replaying the requests"},
		{25e5, 4e6, true, "read 2.5 MB"},
	} {
		logs := logFiles{size: c.size, hasPipe: c.hasPipe}
		logs.read.Store(c.read)
		if got := logs.progress(); got != c.want {
			t.Errorf("%d of %d bytes: %q, want %q", c.read, c.size, got, c.want)
		}
	}
}
