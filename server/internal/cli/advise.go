package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clientip"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/model"
	"github.com/jatah-io/jatah/server/internal/advise"
	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

const adviseHelp = `Reads access logs, shows what users really do, and proposes a limit. Then it replays the logs
against the proposal and each --limit, and shows who would have been denied. It needs no node.

It reads the combined format of nginx and Apache, the JSON lines of Caddy and Traefik, and gin's
default log, also compressed with gzip, and as Docker, Kubernetes and syslog collect them.
It reads standard input if LOG is -, or if you pipe a log to it.

  jatah advise /var/log/nginx/access.log*
  jatah advise access.log --key account --limit 100/min,burst=20 --html report.html
  docker logs caddy | jatah advise --path /login

Behind a load balancer, give the same --trusted-proxies as in trusted_proxies of the configuration.

For any other log, --format names JSON fields, or is a regular expression with named groups. The fields
are time and address, and optionally path, status, account and forwarded (the client header).
The command reference has recipes for nginx, Envoy, HAProxy and ALB.

  jatah advise app.json --format time=ts,address=client.ip,path=url
  jatah advise app.log --format '^(?P<time>\S+) (?P<address>\S+) "(?P<path>[^"]*)"'

Without a log, it computes how long a burst lasts, what it serves, and the time to recover:

  jatah advise --limit 10/s,burst=100 --arrivals 50/s
  jatah advise --limit 2/s,algorithm=burst_average,burst_rate=8/s,burst_threshold=1/s,burst_time=16s`

var errInterrupted = errors.New("interrupted")

type adviseFlags struct {
	options  advise.Options
	html     string
	limits   []string
	arrivals jatah.Rate
	asJSON   bool
}

func adviseCommand() *cobra.Command {
	var f adviseFlags
	cmd := &cobra.Command{
		Use:   "advise [LOG...]",
		Short: "propose a limit from access logs, and show whom a limit would deny",
		Long:  adviseHelp,
		RunE:  f.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&f.options.Key, "key", advise.ByAddress, "`what` a user is: address, account, or a field of the log")
	flags.StringVar(&f.options.Path, "path", "", "count only requests whose path has this `prefix`, such as /api/")
	flags.StringVar(&f.options.Format, "format", "", "where the `fields` are: JSON names or a regular expression")
	flags.StringSliceVar(&f.options.TrustedProxies, "trusted-proxies", nil,
		"your proxies: `networks`, addresses, loopback, private, or their number")
	flags.StringVar(&f.options.ClientHeader, "client-header", "",
		"the `header` in which they name the client (default X-Forwarded-For)")
	flags.IntVar(&f.options.IPv6Prefix, "ipv6-prefix", 64, "the `bits` of an IPv6 address that identify a client")
	flags.StringArrayVar(&f.limits, "limit", nil, "a `definition` to try, such as 100/min,burst=20; repeatable")
	flags.StringVar(&f.html, "html", "", "also write a report with charts to this `file`")
	flags.Func("arrivals", "without a log: the request `rate`, such as 50/s", func(text string) (err error) {
		f.arrivals, err = model.ParseRate(text)
		return err
	})
	flags.BoolVar(&f.asJSON, "json", false, "print the results as JSON")
	completeWith(cmd, "key", advise.ByAddress, advise.ByAccount)
	return cmd
}

func (f *adviseFlags) run(cmd *cobra.Command, logs []string) error {
	rules, err := parseRules(f.limits)
	if err != nil {
		return err
	}
	given := cmd.Flags().Changed
	stdin := bufio.NewReader(os.Stdin)
	if len(logs) == 0 && !given("arrivals") {
		logs, err = pipedLog(cmd.Context(), stdin)
		if err != nil {
			return err
		}
	}
	logFlags := []string{"key", "path", "html", "format", "trusted-proxies", "client-header", "ipv6-prefix"}
	logFlag := slices.IndexFunc(logFlags, given)
	switch {
	case len(logs) > 0 && given("arrivals"):
		return usagef("--arrivals cannot be combined with a log: give one or the other")
	case len(logs) > 0:
		return f.adviseFromLogs(cmd, logs, stdin, rules)
	case logFlag >= 0:
		return usagef("--%s needs a log: name a file, or - for standard input", logFlags[logFlag])
	case len(rules) == 0:
		return usagef("needs a log, such as access.log, or a limit, such as --limit 10/s,burst=100")
	}
	return printBursts(cmd.OutOrStdout(), rules, f.arrivals, f.asJSON)
}

// limitName matches the start of api=100/min. The flag of jatah serve has such a name, so a pasted limit may have one.
var limitName = regexp.MustCompile(`^[^=,/]+=(?P<rate>\d+/)`)

func parseRules(definitions []string) ([]*bucket.Meter, error) {
	var rules []*bucket.Meter
	for _, text := range definitions {
		rule, err := bucket.Parse(limitName.ReplaceAllString(text, "$rate"))
		if err != nil {
			return nil, usagef("--limit %q: %s; write a limit like 100/min,burst=20", text, errtext.Message(err))
		}
		if len(rule.Spec().Rates) == 0 {
			return nil, usagef("--limit %q: only a limit with a rate can be tried, such as 100/min", text)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

func (f *adviseFlags) adviseFromLogs(cmd *cobra.Command, names []string, stdin io.Reader, rules []*bucket.Meter) error {
	options := f.options
	switch trust, err := clientip.ParseTrust(options.TrustedProxies); {
	case err != nil:
		return usagef("--trusted-proxies: %v", err)
	case options.ClientHeader != "" && !trust.TrustsAny():
		return usagef("--client-header has no effect while no proxy is trusted: name yours with --trusted-proxies")
	case options.IPv6Prefix < 1 || options.IPv6Prefix > 128:
		return usagef("--ipv6-prefix %d: want 1 to 128 bits, such as 64", options.IPv6Prefix)
	case options.Path != "" && !strings.HasPrefix(options.Path, "/"):
		return usagef("--path %q: a path begins with /", options.Path)
	}
	options.Limits = rules
	if f.html != "" {
		if err := checkReportFile(f.html); err != nil {
			return fmt.Errorf("--html: %w", err)
		}
	}
	logs := logFiles{stdin: stdin}
	defer logs.close()
	for _, name := range names {
		if err := logs.open(name); err != nil {
			return err
		}
	}
	advice, err := runWithProgress(cmd.Context(), cmd.ErrOrStderr(), &logs, options)
	if errors.Is(err, accesslog.ErrBadFormat) {
		return usageError{err}
	}
	if err != nil {
		return err
	}
	if f.asJSON {
		err = printJSON(cmd.OutOrStdout(), advice)
	} else {
		err = advice.WriteText(cmd.OutOrStdout())
	}
	if err != nil || f.html == "" {
		return err
	}
	var page bytes.Buffer
	if err := advice.WriteHTML(&page); err != nil {
		return err
	}
	return os.WriteFile(f.html, page.Bytes(), 0o600) // the report names addresses and accounts
}

// runWithProgress makes the report, and shows the progress if w is a terminal.
//
// Nothing can interrupt a read of standard input. So when ctx ends, the work goes on until the process exits.
// That leaves nothing behind, because the temporary file of package advise has no name.
func runWithProgress(ctx context.Context, w io.Writer, logs *logFiles, o advise.Options) (*advise.Report, error) {
	var advice *advise.Report
	done := make(chan error, 1)
	go func() {
		var err error
		advice, err = advise.Run(logs.sources, o)
		done <- err
	}()
	const clearLine = "\r\x1b[K"
	var ticks <-chan time.Time
	if isTerminal(w) {
		ticks = time.Tick(200 * time.Millisecond)
		defer fmt.Fprint(w, clearLine)
	}
	for {
		select {
		case <-ticks:
			fmt.Fprint(w, clearLine, logs.progress())
		case err := <-done:
			return advice, err
		case <-ctx.Done():
			return nil, errInterrupted
		}
	}
}

// checkReportFile finds a wrong name before the long work begins. A report may replace only a web page. That protects
// every log, also one that comes through a pipe, and the first file of "--html *.log".
func checkReportFile(name string) error {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, err = os.Stat(filepath.Dir(name))
		return err
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file: give a name such as report.html", name)
	case info.Size() == 0 && filepath.Ext(name) == ".html": // an empty file of another name may be a new log
		return nil
	}
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	const doctype = "<!doctype html"
	head, err := io.ReadAll(io.LimitReader(file, int64(len(doctype))))
	if err == nil && !strings.EqualFold(string(head), doctype) {
		return fmt.Errorf("%s exists and is not a report, so it is not overwritten: give a name such "+
			"as report.html", name)
	}
	return err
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
