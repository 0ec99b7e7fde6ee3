// Package all is the command all, which the modules bench and bench/gubernator share.
package all

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/bench/internal/driver"
	"github.com/jatah-io/jatah/bench/report"
)

// Main runs the command, and exits if it fails. With a nil driver, the suites skip gubernator.
func Main(gubernator driver.Gubernator) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], suites(), gubernator, os.Stdout, os.Stderr)
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
	case err != nil:
		fmt.Fprintln(os.Stderr, "all:", err)
		os.Exit(1)
	}
}

// errUsage is wrapped by errors about flags.
var errUsage = errors.New("bad flags")

// config holds the flags.
type config struct {
	dir    string
	suites []report.Suite
	short  bool
	rounds int
}

func parse(args []string, all []report.Suite, stderr io.Writer) (config, error) {
	var c config
	var only string
	f := flag.NewFlagSet("all", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&c.dir, "o", "results", "write the page and its plots into this `directory`")
	f.StringVar(&only, "only", "", "run only these `suites`, separated by commas: "+strings.Join(names(all), ", "))
	f.BoolVar(&c.short, "short", false, "take a minute, and fail on allocations and on ratios that are far off")
	f.IntVar(&c.rounds, "rounds", 0, "how often each peer has its turn; 0: five times, or three in a short run")
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("%w: %q is no flag; name suites with -only", errUsage, f.Arg(0))
	}
	switch {
	case c.rounds < 0:
		return c, fmt.Errorf("%w: -rounds is %d, and must be at least 1, or 0 for the default", errUsage, c.rounds)
	case c.rounds == 0 && c.short:
		c.rounds = 3
	case c.rounds == 0:
		c.rounds = 5
	}
	c.suites = all
	if only != "" {
		wanted := strings.Split(only, ",")
		for _, name := range wanted {
			if !slices.Contains(names(all), name) {
				return c, fmt.Errorf("%w: there is no suite %q; there are: %s",
					errUsage, name, strings.Join(names(all), ", "))
			}
		}
		c.suites = slices.DeleteFunc(slices.Clone(all), func(s report.Suite) bool {
			return !slices.Contains(wanted, s.Name)
		})
	}
	return c, nil
}

func names(suites []report.Suite) []string {
	var out []string
	for _, s := range suites {
		out = append(out, s.Name)
	}
	return out
}

// run is the program. It writes the results even if a suite has failed.
func run(
	ctx context.Context, args []string, all []report.Suite, gubernator driver.Gubernator, stdout, stderr io.Writer,
) error {
	c, err := parse(args, all, stderr)
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "jatah-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	start := time.Now()
	o := report.Options{Short: c.short, Rounds: c.rounds, Dir: scratch, Log: func(format string, a ...any) {
		fmt.Fprintf(stderr, "%7.1fs  %s\n", time.Since(start).Seconds(), fmt.Sprintf(format, a...))
	}}
	o.Gubernator = gubernator
	if gubernator == nil {
		o.Log("without gubernator: run this command in bench/gubernator to include it")
	}
	meta := report.Look(ctx, c.suites, o)
	samples, failed := report.RunSuites(ctx, c.suites, o)
	meta.Took = time.Since(start)
	meta.LoadAfter = report.Load()
	if len(samples) == 0 {
		return errors.Join(failed, errors.New("nothing was measured"))
	}
	name, err := report.Write(c.dir, meta, c.suites, samples)
	if err != nil {
		return errors.Join(failed, err)
	}
	fmt.Fprintln(stdout, name)
	off := check(c.suites, samples)
	if c.short {
		return errors.Join(failed, off)
	}
	if off != nil {
		fmt.Fprintf(stderr, "far off:\n%v\n", off)
	}
	return failed
}

// check lets each measured suite check its results.
func check(suites []report.Suite, samples []report.Sample) error {
	set := report.Collect(samples)
	var off []error
	for _, s := range suites {
		if s.Check != nil && len(set.All(s.Name)) > 0 {
			off = append(off, s.Check(set)...)
		}
	}
	return errors.Join(off...)
}
