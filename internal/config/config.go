package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/words"
)

const (
	// DefaultHTTP is on loopback, so a node without settings is closed to the network.
	DefaultHTTP = "127.0.0.1:8080"
	// DefaultBind is the address of the cluster if any field of that section is set.
	DefaultBind = "127.0.0.1:7946"

	// maxFile bounds the size of a configuration file. Ten thousand limits fit.
	maxFile = 4 << 20
)

// Config holds all settings of a node. Copies share their slices.
type Config struct {
	// HTTP is where the API listens, host:port; port 0 takes a free one.
	HTTP string
	// Redis describes the Redis port.
	Redis Redis
	// Node configures the embedded node. If no field of the section cluster is set, Bind is empty and the node runs
	// alone.
	Node jatah.Config
	// SecretFile is the file that holds the secrets, "" when they are given
	// directly or not at all. [Read] has read it into Node.Secrets.
	SecretFile string
	// LimitsDir is a directory with files of limits, "" if there is none. Their limits are in Limits.
	LimitsDir string
	// LogRefusals logs refusals, at most one line a second for each limit.
	LogRefusals bool
	// TLS is nil for plain HTTP.
	TLS *TLS
	// TokensFile has the tokens of callers, "" if they need none. [Read] has read it into Tokens.
	TokensFile string
	Tokens     *httpapi.Tokens
	// InsecureAdmin lets everybody do everything where there are no tokens.
	InsecureAdmin bool
	// MaxConnections and MaxConnectionsPerAddress bound the connections of clients, on all ports together.
	MaxConnections, MaxConnectionsPerAddress int
	// Warnings describe settings that are valid but risky.
	Warnings []string
	// Limits are in the order of their first definition.
	Limits []jatah.Limit
	// Edge is nil if no field of it is set.
	Edge *Edge
}

// Document is a configuration file and its content.
type Document struct {
	Name string
	Data []byte
}

// Setting is a value given on the command line.
type Setting struct {
	Flag  string // as written, "--http"; messages name it
	Field string // path of the field, "http"
	Value string // lists: separated by commas
}

// Merge is [Read] without I/O. It reads neither the secret file nor limits_dir, and gives the node no default name. doc
// may be nil.
func Merge(doc *Document, environ []string, flags []Setting) (Config, error) {
	return merge(doc, environ, flags).finish()
}

// readFile reads a regular file. It refuses other files, because a pipe may block for ever.
func readFile(path string) ([]byte, error) {
	// Without O_NONBLOCK, opening a pipe blocks until it has a writer. A pipe may replace the file at any time, so
	// check the type after opening.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	switch info, err := f.Stat(); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, &fs.PathError{Op: "read", Path: path, Err: errIrregular}
	}
	return readOpen(f, path)
}

var errIrregular = errors.New(
	"it is not a regular file; only the configuration and the secret may be pipes, and only at the start")

// readStream reads a file of any kind, once.
func readStream(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readOpen(f, path)
}

func readOpen(f *os.File, path string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", path, maxFile>>20)
	}
	return data, nil
}

// loader gathers values and mistakes from all layers.
type loader struct {
	cfg      Config
	at       map[string]place // where each field was last set
	limitAt  map[string]place // where each limit was last defined
	uses     []placedUse      // of the rules of the edge
	problems Problems

	mistakable bool // ClientTokenFile is set
	secretRead bool // cfg.Node.Secrets came from the secret file
}

// merge reads all layers. limits are the files of limits_dir, which belong to the file's layer.
func merge(doc *Document, environ []string, flags []Setting, limits ...Document) *loader {
	l := &loader{
		cfg:     Config{HTTP: DefaultHTTP},
		at:      map[string]place{},
		limitAt: map[string]place{},
	}
	if doc != nil {
		l.readDocument(doc.Name, doc.Data)
	}
	for _, d := range limits {
		l.readLimits(d.Name, d.Data)
	}
	l.readEnvironment(environ)
	for _, s := range flags {
		l.setText(place{layer: inFlags, source: s.Flag}, s.Field, s.Value)
	}
	return l
}

func (l *loader) problem(at place, field, format string, args ...any) {
	l.problems = append(l.problems, Problem{
		Source: at.source, Line: at.line, Column: at.column,
		Field: field, Text: fmt.Sprintf(format, args...),
	})
}

// set gives a field its values, one unless the field is a list.
func (l *loader) set(at place, f *field, values []string) {
	if err := f.set(&l.cfg, values); err != nil {
		l.problem(at, f.path, "%s", plain(err))
		return
	}
	l.at[f.path] = at
}

// setText gives a field the value of a variable or flag.
func (l *loader) setText(at place, path, value string) {
	if path == limitsPath {
		l.setCompactLimits(at, value)
		return
	}
	f := fieldOf(nodeFields, path)
	if f == nil {
		l.problem(at, path, "is no field")
		return
	}
	values := []string{value}
	if f.kind == list {
		values = words.List(value, ",")
	}
	l.set(at, f, values)
}

// finish applies the rules that concern more than one field.
func (l *loader) finish() (Config, error) {
	var clusterAt place
	for _, f := range nodeFields {
		if at, ok := l.at[f.path]; ok && strings.HasPrefix(f.path, "cluster.") && at.layer > clusterAt.layer {
			clusterAt = at
		}
	}
	if clusterAt.layer != 0 && l.cfg.Node.Bind == "" {
		l.cfg.Node.Bind = DefaultBind
	}
	l.checkAddresses()
	l.checkSecret()
	l.checkTLS()
	l.checkRedis()
	l.checkTokenNames()
	l.checkParents()
	l.checkEdge()
	if len(l.problems) > 0 {
		return Config{}, l.problems
	}
	return l.cfg, nil
}

// placePaths resolves the relative paths of a configuration file against that file's directory.
func (l *loader) placePaths() {
	for field, path := range map[string]*string{"state_dir": &l.cfg.Node.StateDir, limitsDirPath: &l.cfg.LimitsDir} {
		l.placePath(field, path)
	}
	for field, path := range l.cfg.files() {
		l.placePath(field, path)
	}
}

func (l *loader) placePath(field string, path *string) {
	if at := l.at[field]; at.layer == inFile && *path != "" && !filepath.IsAbs(*path) {
		*path = filepath.Join(filepath.Dir(at.source), *path)
	}
}
