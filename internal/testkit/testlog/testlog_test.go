package testlog_test

import (
	"fmt"
	"io"
	"log/slog"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func TestRecordsAreFoundByLevelAttributeAndError(t *testing.T) {
	var log testlog.Log
	logger := log.Logger().With("node", "n1")
	logger.Warn("one", "limit", "api", "err", fmt.Errorf("read: %w", io.EOF))
	logger.Warn("two", "limit", "login", "err", io.EOF.Error())
	logger.Info("three", "limit", "api")
	for _, c := range []struct {
		attrs []string
		want  int
	}{
		{nil, 2},
		{[]string{"node=n1", "limit"}, 2},
		{[]string{"limit=api"}, 1},
		{[]string{"limit=ap"}, 0},
		{[]string{"limit", "file"}, 0},
	} {
		if got := log.Count(slog.LevelWarn, c.attrs...); got != c.want {
			t.Errorf("%d warnings have %q, want %d", got, c.attrs, c.want)
		}
	}
	if got := log.CountErrors(slog.LevelWarn, io.EOF); got != 1 {
		t.Errorf("%d warnings wrap the error, want 1", got)
	}
}
