package logging_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/logging"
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
		"given":       {logging.Labeled(app.With("a", 1)), "msg=hi a=1 library=jatah"},
		"default":     {logging.Labeled(nil), "msg=hi library=jatah"},
		"passed on":   {logging.Labeled(logging.Labeled(app)), "msg=hi library=jatah"},
		"derived":     {logging.Labeled(logging.Labeled(app).WithGroup("g").With("a", 1)), "msg=hi library=jatah g.a=1"},
		"server":      {logging.Labeled(logging.Unlabeled(app)), "msg=hi"},
	} {
		out.Reset()
		c.log.Info("hi")
		c.log.Debug("below the application's level")
		if !strings.HasSuffix(out.String(), c.want+"\n") {
			t.Errorf("%s: got %q, want it to end with %q", name, &out, c.want)
		}
	}
}
