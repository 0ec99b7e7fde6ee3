package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

const doctorHelp = `Finds problems in a cluster, and says how to fix them.
With --config it also checks a file and this machine.
The exit code is 0 without problems, 1 with problems, and 2 if nothing could be checked.`

type doctorFlags struct {
	node   api
	config string
	asJSON bool
	envoy  daemon.NewEnvoy
}

func doctorCommand(envoy daemon.NewEnvoy) *cobra.Command {
	f := doctorFlags{envoy: envoy}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "find problems in a cluster, a configuration or this machine",
		Long:  doctorHelp,
		RunE:  f.run,
	}
	f.node.register(cmd)
	cmd.Flags().StringVar(&f.config, "config", "",
		"also check this configuration `file`, the variables and this machine")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print the findings as JSON")
	return cmd
}

func (f *doctorFlags) run(cmd *cobra.Command, _ []string) error {
	d, err := f.examine(cmd.Context())
	if err != nil {
		return exitError{code: exitUnchecked, err: err}
	}
	if f.asJSON {
		if err := printJSON(cmd.OutOrStdout(), d); err != nil {
			return exitError{code: exitUnchecked, err: err}
		}
	} else {
		d.print(cmd.OutOrStdout())
	}
	if problems, _ := d.byLevel(); len(problems) > 0 {
		return exitError{code: exitFailed}
	}
	return nil
}

// examine checks the file, and queries the node. If no node runs there, it checks the machine instead. An error means
// that it could not check what it was asked to.
func (f *doctorFlags) examine(ctx context.Context) (*diagnosis, error) {
	d := &diagnosis{Config: f.config, Answered: []string{}, Missing: []string{}, Findings: []finding{}}
	var cfg *config.Config
	if f.config != "" {
		var err error
		if cfg, err = d.readConfig(f.config, f.envoy); err != nil {
			return nil, err
		}
	}
	if cfg != nil && !f.node.given {
		f.node.base = cmp.Or(localURL(cfg), f.node.base)
	}
	d.Addr = f.node.base
	err := d.query(ctx, &f.node)
	switch {
	case err == nil && cfg != nil && d.Node != "":
		err = d.predictReload(ctx, &f.node, cfg)
		return d, err
	case err == nil:
	case f.config == "" || f.node.given:
		return nil, err
	case errors.As(err, new(runningError)):
		d.add(problemf("members", "Check --token-file, --ca, --cert, --key and --addr, and try again.",
			"The node at %s is running but did not report its health: %v.", d.Addr, err))
	default:
		d.add(notef("members", "Start it, and try again.",
			"No node answers at %s, so only the file and this machine were checked.", d.Addr))
		if cfg != nil {
			d.add(startupFindings(ctx, cfg)...)
		}
	}
	return d, nil
}

// localURL returns where this machine reaches the node of a configuration. It returns "" for an unknown port.
func localURL(cfg *config.Config) string {
	host, port, err := net.SplitHostPort(cfg.HTTP)
	if err != nil || port == "0" || port == "" {
		return ""
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	if cfg.TLS != nil {
		return "https://" + net.JoinHostPort(host, port)
	}
	return "http://" + net.JoinHostPort(host, port)
}

// diagnosis is the result of one run of doctor, as --json prints it.
type diagnosis struct {
	Config   string    `json:"config,omitempty"` // the file that was checked
	Addr     string    `json:"addr"`             // the address that was queried
	Node     string    `json:"node,omitempty"`   // the node that answered there, or ""
	Answered []string  `json:"answered"`
	Missing  []string  `json:"missing"`
	Findings []finding `json:"findings"`
}

func (d *diagnosis) add(findings ...finding) { d.Findings = append(d.Findings, findings...) }

// byLevel sorts the findings. A level that only a newer node knows counts as a problem.
func (d *diagnosis) byLevel() (problems, notes []finding) {
	for _, f := range d.Findings {
		if f.Level == levelNote {
			notes = append(notes, f)
		} else {
			problems = append(problems, f)
		}
	}
	return problems, notes
}

// readConfig checks the file. If it has errors, readConfig adds them as findings and returns nil.
func (d *diagnosis) readConfig(path string, envoy daemon.NewEnvoy) (*config.Config, error) {
	sources := config.Read(path, os.Environ(), nil)
	cfg, err := sources.Config()
	switch unreadable, ok := errors.AsType[*fs.PathError](err); {
	case ok && unreadable.Path == path:
		return nil, err
	case err != nil:
		d.add(invalidFindings(err)...)
		return nil, nil
	}
	if err := envoy.Check(cfg); err != nil {
		d.add(invalidFindings(err)...)
	}
	d.add(ConfigFindings(sources, &cfg)...)
	return &cfg, nil
}

// predictReload adds the plans that the running cluster's overrides use, and that the limits of a file lack.
func (d *diagnosis) predictReload(ctx context.Context, node *api, cfg *config.Config) error {
	all, err := node.overrides(ctx, url.Values{})
	if err != nil {
		return err
	}
	use, counted := map[string]inspector.PlanUse{}, map[[3]string]bool{}
	for _, o := range all {
		if id := [3]string{o.Limit, keysOf(&o), o.Plan}; o.Plan != "" && !counted[id] {
			counted[id] = true
			if use[o.Limit] == nil {
				use[o.Limit] = inspector.PlanUse{}
			}
			use[o.Limit][o.Plan]++
		}
	}
	for _, l := range cfg.Limits {
		if missing := use[l.Name].MissingFrom(&l); len(missing) > 0 {
			d.add(problemf("overrides", "In the file, "+inspector.KeepPlansAdvice+".",
				"The limit %s in %s lacks %v, which overrides use. A reload does not remove such a plan, and after a "+
					"restart those overrides have no effect.", l.Name, d.Config, missing))
		}
	}
	return nil
}

// query adds the findings of the cluster.
func (d *diagnosis) query(ctx context.Context, node *api) error {
	said, r, err := ask[bodies.Diagnosis](ctx, node, http.MethodGet, "/v1/doctor", nil, http.StatusOK)
	switch status := r.Status; {
	case status == http.StatusServiceUnavailable:
		d.add(problemf("members", "Wait until /readyz says 200, and try again.",
			"The node at %s is starting or stopping: %v.", node.base, err))
		return nil
	case status == http.StatusNotFound:
		return runningError{fmt.Errorf("the server at %s has no /v1/doctor: check the address", node.base)}
	case status == http.StatusOK && (err != nil || said.Node == ""):
		return runningError{fmt.Errorf("the answer of %s is not a diagnosis", node.base)}
	case err != nil && status != 0:
		return runningError{err}
	case err != nil:
		return err
	}
	d.Node = said.Node
	d.Answered = append(d.Answered, said.Answered...)
	d.Missing = append(d.Missing, said.Missing...)
	d.add(said.Findings...)
	return nil
}

func (d *diagnosis) print(w io.Writer) {
	if d.Config != "" {
		fmt.Fprintf(w, "looked at %s and this machine\n", d.Config)
	}
	if d.Node != "" {
		fmt.Fprintf(w, "queried %s at %s; %d of %d nodes answered", printable(d.Node), d.Addr, len(d.Answered),
			len(d.Answered)+len(d.Missing))
		if len(d.Missing) > 0 {
			fmt.Fprintf(w, ", not %s", printable(strings.Join(d.Missing, ", ")))
		}
		fmt.Fprintln(w)
	}
	problems, notes := d.byLevel()
	printFindings(w, levelProblem, problems)
	printFindings(w, levelNote, notes)
	if len(d.Findings) > 0 {
		fmt.Fprintln(w)
	}
	switch {
	case len(problems) > 0:
		fmt.Fprintf(w, "%s, %s\n", display.Plural(len(problems), "problem"), display.Plural(len(notes), "note"))
	case len(notes) > 0:
		fmt.Fprintf(w, "no problems, %s\n", display.Plural(len(notes), "note"))
	default:
		fmt.Fprintln(w, "no problems found")
	}
}

func printFindings(w io.Writer, level string, findings []finding) {
	for _, f := range findings {
		fmt.Fprintf(w, "\n%s (%s): %s\n  %s\n", level, printable(f.Check), printable(f.Problem), printable(f.Advice))
	}
}

// printable makes text from other nodes safe for a terminal. Unicode also has control characters above ASCII, and some
// reverse the direction of a line.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			return '?'
		}
		return r
	}, s)
}
