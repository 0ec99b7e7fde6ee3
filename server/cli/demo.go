package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/server/config"
	"github.com/jatah-io/jatah/server/demo"
)

const demoHelp = `Starts three nodes on this machine, and sends far more than the limit allows.
It kills one node, restarts it, and prints its measurements.
The exit code is 1 if too much was admitted, or if a user within the limit was falsely denied.`

// shortestDemo leaves time to kill a node and to bring it back.
const shortestDemo = 5 * time.Second

type demoFlags struct {
	limit    string
	duration time.Duration
}

func demoCommand() *cobra.Command {
	f := demoFlags{duration: 20 * time.Second}
	cmd := &cobra.Command{
		Use:               "demo",
		Short:             "run three nodes under load, and kill one",
		Long:              demoHelp,
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.limit, "limit", "api=200/s,burst=200", "the `limit`, for each user")
	flags.Var((*durationFlag)(&f.duration), "duration", "time of the load, at least 5s")
	return cmd
}

func (f *demoFlags) run(ctx context.Context, w io.Writer) error {
	limit, err := demoLimit(f.limit)
	if err != nil {
		return usageError{err}
	}
	if f.duration < shortestDemo {
		return usagef("--duration %v is too short to kill a node and bring it back: use %v or more",
			f.duration, shortestDemo)
	}
	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("demo: finding this executable to run it as a node: %w", err)
	}
	kept, err := demo.Run(ctx, demo.Options{
		Limit:      limit,
		Duration:   f.duration,
		Executable: executable,
		Environ:    slices.DeleteFunc(os.Environ(), isSetting), // the nodes must not read the shell's settings
		Out:        w,
		Terminal:   isTerminal(w),
	})
	switch {
	case err != nil:
		return err
	case !kept:
		return errors.New("demo: a promise was broken")
	}
	return nil
}

// demoLimit parses --limit, and rejects what the demo cannot verify.
func demoLimit(text string) (spec.Spec, error) {
	cfg, err := config.Merge(nil, nil, []config.Setting{{Flag: "--limit", Field: "limits", Value: text}})
	if err != nil {
		return spec.Spec{}, err
	}
	if len(cfg.Limits) != 1 {
		return spec.Spec{}, fmt.Errorf("--limit has %d limits: the demo shows one", len(cfg.Limits))
	}
	l := cfg.Limits[0]
	isTokenBucket := l.Algorithm == "" || l.Algorithm == jatah.TokenBucket
	if !isTokenBucket || len(l.Rates) > 0 {
		return spec.Spec{}, errors.New("--limit is not a plain token_bucket: " +
			"the demo checks only one rate and a burst; try other limits with `jatah serve --limit ...`")
	}
	if l.Rate.Count == 0 {
		return spec.Spec{}, errors.New("--limit has the rate 0, which admits nothing: there would be nothing to see")
	}
	return l, nil
}

// isTerminal says whether escape codes are welcome; see https://no-color.org.
func isTerminal(out io.Writer) bool {
	if os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb" {
		return false
	}
	f, ok := out.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
