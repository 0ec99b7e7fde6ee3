package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"unicode"

	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/doctor"
)

// errFindings makes doctor exit with exitFailed. The findings are already printed.
var errFindings = errors.New("problems were found")

// cannotRun makes doctor exit with exitUsage, because it could not check anything.
type cannotRun struct{ error }

func (c cannotRun) Unwrap() error { return c.error }

// visit is the result of one run of doctor.
type visit struct {
	Config   string           `json:"config,omitempty"` // the file that was looked at
	Addr     string           `json:"addr"`             // of the node that was asked
	Node     string           `json:"node,omitempty"`   // that answered; "": none did
	Answered []string         `json:"answered"`
	Missing  []string         `json:"missing"`
	Findings []doctor.Finding `json:"findings"`
}

func runDoctor(ctx context.Context, c console, args []string) error {
	flags := newFlags("doctor", "Finds problems in a cluster, and says how to fix them.\n"+
		"With --config it also checks a file and this machine.\n"+
		"The exit code is 0 without problems, 1 with problems, and 2 if nothing could be checked.")
	var node api
	node.register(flags)
	path := flags.String("config", "", "also check this configuration `file`, the variables and this machine")
	raw := flags.Bool("json", false, "print the findings as JSON")
	if err := flags.parse(c, args, 0); err != nil {
		return err
	}
	given := false
	flags.Visit(func(f *flag.Flag) { given = given || f.Name == "addr" })
	given = given || node.base != defaultAddr
	v := visit{Config: *path, Answered: []string{}, Missing: []string{}, Findings: []doctor.Finding{}}
	var cfg *config.Config
	if *path != "" {
		var err error
		if cfg, err = v.readConfig(*path, c.environ); err != nil {
			return err
		}
	}
	if cfg != nil && !given {
		if addr := localAddress(cfg.HTTP); addr != "" {
			node.base = "http://" + addr
			if cfg.TLS != nil {
				node.base = "https://" + addr
			}
		}
	}
	v.Addr = node.base
	var there answered
	switch err := v.ask(ctx, &node); {
	case err == nil:
	case *path == "" || given:
		return cannotRun{err}
	case errors.As(err, &there): // so its ports are in use, as they should be
		v.Findings = append(v.Findings, doctor.Problemf("members",
			"Check --token-file, --ca, --cert, --key and --addr, and try again.",
			"The node at %s is running but did not report its health: %v.", node.base, err))
	default:
		v.Findings = append(v.Findings, doctor.Notef("members", "Start it, and ask again.",
			"No node answers at %s, so only the file and this machine were checked.", node.base))
		if cfg != nil {
			v.Findings = append(v.Findings, doctor.Machine(ctx, cfg)...)
		}
	}
	return v.tell(c.out, *raw)
}

// readConfig checks the file. If it has mistakes, readConfig adds them as findings and returns nil.
func (v *visit) readConfig(path string, environ []string) (*config.Config, error) {
	sources := config.Read(path, environ, nil)
	cfg, err := sources.Config()
	var missing *fs.PathError
	switch {
	case errors.As(err, &missing) && missing.Path == path:
		return nil, cannotRun{err}
	case err != nil:
		v.Findings = append(v.Findings, doctor.Mistakes(err)...)
		return nil, nil
	}
	v.Findings = append(v.Findings, doctor.Config(sources, &cfg)...)
	return &cfg, nil
}

// ask adds the findings of the cluster.
func (v *visit) ask(ctx context.Context, node *api) error {
	status, answer, err := node.call(ctx, http.MethodGet, "/v1/doctor", nil, http.StatusOK)
	switch {
	case status == http.StatusServiceUnavailable:
		v.Findings = append(v.Findings, doctor.Problemf("members", "Wait until /readyz says 200, and ask again.",
			"The node at %s is starting or stopping: %v.", node.base, err))
		return nil
	case status == http.StatusNotFound:
		return answered{
			fmt.Errorf("the server at %s does not support doctor: check the address, or update the node", node.base),
		}
	case err != nil && status != 0:
		return answered{err}
	case err != nil:
		return err
	}
	var said visit
	if err := json.Unmarshal(answer, &said); err != nil || said.Node == "" {
		return answered{fmt.Errorf("the answer of %s is not a diagnosis", node.base)}
	}
	v.Node, v.Answered, v.Missing = said.Node, append(v.Answered, said.Answered...), append(v.Missing, said.Missing...)
	v.Findings = append(v.Findings, said.Findings...)
	return nil
}

func (v *visit) tell(w io.Writer, raw bool) error {
	problems := 0
	for _, f := range v.Findings {
		if f.Level != "note" {
			problems++
		}
	}
	if raw {
		b, err := json.Marshal(v)
		if err != nil {
			return cannotRun{err}
		}
		fmt.Fprintln(w, string(b))
	} else {
		v.print(w, problems)
	}
	if problems > 0 {
		return errFindings
	}
	return nil
}

func (v *visit) print(w io.Writer, problems int) {
	if v.Config != "" {
		fmt.Fprintf(w, "looked at %s and this machine\n", v.Config)
	}
	if v.Node != "" {
		fmt.Fprintf(w, "asked %s at %s; %d of %d nodes answered", printable(v.Node), v.Addr, len(v.Answered),
			len(v.Answered)+len(v.Missing))
		if len(v.Missing) > 0 {
			fmt.Fprintf(w, ", not %s", printable(strings.Join(v.Missing, ", ")))
		}
		fmt.Fprintln(w)
	}
	for _, level := range []string{"problem", "note"} {
		for _, f := range v.Findings {
			if (f.Level == "note") == (level == "note") {
				fmt.Fprintf(w, "\n%s (%s): %s\n  %s\n", level, f.Check, printable(f.Problem), printable(f.Advice))
			}
		}
	}
	if len(v.Findings) > 0 {
		fmt.Fprintln(w)
	}
	switch notes := len(v.Findings) - problems; {
	case problems > 0:
		fmt.Fprintf(w, "%s, %s\n", count(problems, "problem"), count(notes, "note"))
	case notes > 0:
		fmt.Fprintf(w, "no problem, %s\n", count(notes, "note"))
	default:
		fmt.Fprintln(w, "all is well")
	}
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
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

// localAddress turns a listening address into one that this machine can dial. It returns "" for an unknown port.
func localAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil || port == "0" || port == "" {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func health(ctx context.Context, c console, args []string) error {
	flags := newFlags("health", "Asks a node whether it is ready. Use it as the health check of a container.\n"+
		"The exit code is 0 if the node is ready, and 1 if not.")
	var node api
	node.register(flags)
	live := flags.Bool("live", false, "ask only whether the process runs")
	if err := flags.parse(c, args, 0); err != nil {
		return err
	}
	path, word := "/readyz", "ready"
	if *live {
		path, word = "/healthz", "alive"
	}
	if _, _, err := node.call(ctx, http.MethodGet, path, nil, http.StatusOK); err != nil {
		return err
	}
	fmt.Fprintln(c.out, word)
	return nil
}
