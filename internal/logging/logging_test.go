package logging

import (
	"log/slog"
	"strings"
	"testing"
)

func TestALineHasAtMostOneLabel(t *testing.T) {
	var out strings.Builder
	app := slog.New(slog.NewTextHandler(&out, nil))
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(app)
	for name, c := range map[string]struct {
		log  *slog.Logger
		want string
	}{
		"application": {app, "msg=hi"},
		"given":       {Labeled(app.With("a", 1)), "msg=hi a=1 library=jatah"},
		"default":     {Labeled(nil), "msg=hi library=jatah"},
		"passed on":   {Labeled(Labeled(app)), "msg=hi library=jatah"},
		"derived":     {Labeled(Labeled(app).WithGroup("g").With("a", 1)), "msg=hi library=jatah g.a=1"},
		"server":      {Labeled(Unlabeled(app)), "msg=hi"},
	} {
		out.Reset()
		c.log.Info("hi")
		c.log.Debug("below the application's level")
		if !strings.HasSuffix(out.String(), c.want+"\n") {
			t.Errorf("%s: got %q, want it to end with %q", name, &out, c.want)
		}
	}
}
