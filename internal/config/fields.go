package config

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/jatah-io/jatah"
)

// field is one setting of the node.
type field struct {
	path string // under its section, "cluster.join"
	flag string // "" when there is no flag of its own
	kind kind
	want string // describes a valid value, for messages and help
	set  func(c *Config, values []string) error
}

// Flag describes the flag of a field. Path is the field's path, and Name is the flag without dashes. Want describes a
// valid value. A Bool flag needs no value, and a List flag may be repeated.
type Flag struct {
	Path, Name, Want string
	Bool, List       bool
}

// Flags lists the fields that have a flag, and then --limit.
func Flags() []Flag {
	var out []Flag
	for _, f := range nodeFields {
		if f.flag != "" {
			out = append(out,
				Flag{Path: f.path, Name: f.flag, Want: f.want, Bool: f.kind == boolean, List: f.kind == list})
		}
	}
	return append(out, Flag{Path: limitsPath, Name: "limit",
		Want: "a limit such as api=100/min,burst=20,mode=strict,fallback=deny or " +
			"sms=2/min+20/d,algorithm=sliding_log; an option is any field of a limit", List: true})
}

const (
	limitsPath = "limits"
	secretPath = "cluster.secret"
	// secretsPath and secretFilePath are alternatives to secretPath.
	secretsPath    = "cluster.secrets"
	secretFilePath = "cluster.secret_file"
)

// nodeFields has every field outside limits. The secret has no flag: flags
// can be read by every user of the machine.
var nodeFields = slices.Concat([]*field{
	{"http", "http", word, "an address such as " + DefaultHTTP, setAddress(func(c *Config) *string { return &c.HTTP })},
	{"node", "node", text, "a name that no other node of the cluster has, such as n1",
		setName(128, func(c *Config) *string { return &c.Node.Node })},
	{"state_dir", "state-dir", text, "a directory that keeps usage over restarts, such as /var/lib/jatah",
		setText(func(c *Config) *string { return &c.Node.StateDir })},
	{limitsDirPath, "limits-dir", text, "a directory with files of limits, such as /etc/jatah/limits.d",
		setText(func(c *Config) *string { return &c.LimitsDir })},
	{"log_refusals", "log-refusals", boolean, "true or false",
		setBool(func(c *Config) *bool { return &c.LogRefusals })},
	{"max_keys", "max-keys", integer, "the most keys that this node owns, such as 1000000", setMaxKeys},
	{"max_memory", "max-memory", text, "the most memory for keys, such as 512MiB", setMaxMemory},
	{"overflow", "overflow", word, "the answer to a new key when memory is full: deny, allow or shared", setOverflow},
	{"cluster.name", "cluster", text, "the cluster's name, such as jatah",
		setName(64, func(c *Config) *string { return &c.Node.Cluster })},
	{"cluster.bind", "bind", word, "an address such as " + DefaultBind,
		setAddress(func(c *Config) *string { return &c.Node.Bind })},
	{"cluster.advertise", "advertise", word, "the address at which the others reach this node, such as 10.0.0.5:7946",
		setAdvertise},
	{"cluster.join", "join", list, "addresses of other nodes, such as 10.0.0.6:7946", setJoin},
	{secretPath, "", text, "16, 24 or 32 bytes in base64", setSecret},
	{secretsPath, "", list, "a list of secrets, each 16, 24 or 32 bytes in base64: the first is used, all are accepted",
		setSecrets},
	{secretFilePath, "secret-file", text,
		"the name of a file with a secret in base64 on each line: the first is used, all are accepted",
		setText(func(c *Config) *string { return &c.SecretFile })},
	{"cluster.insecure", "insecure", boolean, "true or false",
		setBool(func(c *Config) *bool { return &c.Node.Insecure })},
	{"cluster.sync_interval", "sync-interval", duration, "a duration such as 100ms", setSyncInterval},
	{"cluster.ask_timeout", "ask-timeout", duration, "a duration such as 50ms",
		setDuration(time.Millisecond, func(c *Config) *time.Duration { return &c.Node.AskTimeout })},
	{"cluster.expect", "expect", integer, "the number of nodes the cluster is meant to have, such as 3", setExpect},
	{"cluster.grace", "grace", duration, "a duration such as 60s, or never", setGrace},
}, redisFields, securityFields, edgeFields)

func fieldOf(fields []*field, path string) *field {
	for _, f := range fields {
		if f.path == path {
			return f
		}
	}
	return nil
}

func setText(at func(*Config) *string) func(*Config, []string) error {
	return func(c *Config, v []string) error {
		*at(c) = v[0]
		return nil
	}
}

// setName accepts only the names of nodes and clusters that the protocol allows.
func setName(most int, at func(*Config) *string) func(*Config, []string) error {
	return func(c *Config, v []string) error {
		odd := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
		if v[0] == "" || len(v[0]) > most || strings.ContainsFunc(v[0], odd) {
			return fmt.Errorf("%.40q is not a valid name: write 1 to %d bytes without spaces", v[0], most)
		}
		*at(c) = v[0]
		return nil
	}
}

func setExpect(c *Config, v []string) error {
	n, err := parseWhole(v[0], 0)
	if err == nil && n > 100_000 {
		err = fmt.Errorf("%d nodes are too many for a cluster", n)
	}
	c.Node.Expect = int(n)
	return err
}

func setSyncInterval(c *Config, v []string) (err error) {
	c.Node.SyncInterval, err = parseDuration(v[0], 10*time.Millisecond)
	if c.Node.SyncInterval > time.Minute {
		return fmt.Errorf("%s is too long, because a start or a fail-over takes several intervals: write 1m or less",
			v[0])
	}
	return err
}

func setGrace(c *Config, v []string) error {
	if v[0] == "never" {
		c.Node.Grace = jatah.Never
		return nil
	}
	d, err := parseDuration(v[0], time.Second)
	if err != nil {
		return fmt.Errorf("%w, or never", err)
	}
	c.Node.Grace = d
	return nil
}

func setDuration(least time.Duration, at func(*Config) *time.Duration) func(*Config, []string) error {
	return func(c *Config, v []string) (err error) {
		*at(c), err = parseDuration(v[0], least)
		return err
	}
}

func setBool(at func(*Config) *bool) func(*Config, []string) error {
	return func(c *Config, v []string) (err error) {
		*at(c), err = parseBool(v[0])
		return err
	}
}
