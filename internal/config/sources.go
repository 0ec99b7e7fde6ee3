package config

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

const limitsDirPath = "limits_dir"

// Sources is a snapshot of the configuration files, with the environment and the flags. [Read] makes it. It is not safe
// for concurrent use.
type Sources struct {
	environ []string
	flags   []Setting

	path    string // "": no file
	main    *Document
	mainErr error
	// fixed says that the file can be read once only, as a pipe can.
	fixed   bool
	streams *streams

	secretFile string // "": none
	secret     []byte // its content, unless it can be read once only
	secretErr  error

	dir     string // "": no limits_dir
	dirAt   place
	limits  []Document // of the directory, in the order of their names
	entries []string   // the paths of the directory's YAML files, for the watcher
	// extras are the files with certificates and tokens, by their names.
	extras map[string]extra
	// unread are the mistakes of the directory itself.
	unread  Problems
	lacking error // a lack of resources that kept a file from being read

	limitAt map[string]place // as Config found them
	fieldAt map[string]place // likewise
}

// streams remembers files that can be read only once, such as pipes. All snapshots share it.
type streams struct {
	secret string // the path of the secret file, if that is a stream
	has    []byte // its content
	ended  bool   // the node has started, and reads no more streams
}

// Read reads the file at path, if any, and the files that the settings name. Config reports read errors. Read repeats
// until two snapshots are equal, so that it does not mix old and new files.
func Read(path string, environ []string, flags []Setting) *Sources {
	s := &Sources{path: path, environ: environ, flags: flags, streams: &streams{}}
	if path != "" {
		if s.fixed = isStream(path); s.fixed {
			s.readMain(readStream)
		} else {
			s.readMain(readFile)
		}
	}
	s.findFiles()
	s.readSecretFile()
	s.readDir()
	s.readExtras()
	for range mostReadings {
		again := s.Again()
		if s.dir == "" && len(s.extras) == 0 || again.Fingerprint() == s.Fingerprint() {
			break
		}
		s = again
	}
	return s
}

// mostReadings bounds the attempts, in case the files never stop changing.
const mostReadings = 10

// Again takes a new snapshot of the same configuration.
func (s *Sources) Again() *Sources {
	n := &Sources{path: s.path, environ: s.environ, flags: s.flags, fixed: s.fixed, streams: s.streams, main: s.main,
		mainErr: s.mainErr, secretFile: s.secretFile, dir: s.dir, dirAt: s.dirAt, extras: s.extras}
	if s.path != "" && !s.fixed {
		n.readMain(readFile)
	}
	if !bytes.Equal(n.content(), s.content()) { // reading YAML is more work than reading files
		n.findFiles()
	}
	n.readSecretFile()
	n.readDir()
	n.readExtras()
	return n
}

func (s *Sources) content() []byte {
	if s.main == nil {
		return nil
	}
	return s.main.Data
}

// isStream says that a file is there and can be read once only, as a pipe can.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

func (s *Sources) readMain(read func(path string) ([]byte, error)) {
	s.main, s.mainErr = nil, nil
	data, err := read(s.path)
	if err != nil {
		s.mainErr = fmt.Errorf("config: %w%s", err,
			ifAbsent(err, "name an existing file, or use only flags and variables"))
		return
	}
	s.main = &Document{Name: s.path, Data: data}
}

// ifAbsent returns the remedy if the file does not exist, and "" for other errors.
func ifAbsent(err error, remedy string) string {
	if errors.Is(err, fs.ErrNotExist) {
		return "; " + remedy
	}
	return ""
}

// findFiles collects the paths that the settings name.
func (s *Sources) findFiles() {
	l := merge(s.main, s.environ, s.flags)
	l.placePaths()
	s.dir, s.dirAt = l.cfg.LimitsDir, l.at[limitsDirPath]
	s.secretFile = l.secretFile()
	s.extras = map[string]extra{}
	for _, name := range l.cfg.files() {
		s.extras[*name] = extra{}
	}
}

// readExtras reads the other files anew.
func (s *Sources) readExtras() {
	before := s.extras
	s.extras = make(map[string]extra, len(before))
	for name := range before {
		var one extra
		one.data, one.err = readFile(name)
		if info, err := os.Stat(name); err == nil && runtime.GOOS != "windows" {
			one.world = info.Mode().Perm()&0o004 != 0
		}
		s.extras[name] = one
	}
}

// readDir reads limits_dir. It follows links, skips hidden names, and reads a file with two names once. A mounted
// config map needs that: limits.yaml links to ..data/limits.yaml, and ..data links to a hidden directory.
func (s *Sources) readDir() {
	s.limits, s.entries, s.unread, s.lacking = nil, nil, nil, nil
	if s.dir == "" {
		return
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		s.cannotRead(s.dirAt.source, s.dirAt, limitsDirPath, err, "make the directory, or remove the setting")
		return
	}
	var seen []os.FileInfo
	if info, err := os.Stat(s.path); s.path != "" && err == nil {
		seen = append(seen, info)
	}
	for _, e := range entries {
		if !counts(e.Name()) {
			continue
		}
		path := filepath.Join(s.dir, e.Name())
		s.entries = append(s.entries, path)
		info, err := os.Stat(path)
		if err != nil {
			s.cannotRead(path, place{}, "", err, "fix or remove it")
			continue
		}
		if !info.Mode().IsRegular() || sameAsOne(seen, info) {
			continue
		}
		seen = append(seen, info)
		data, err := readFile(path)
		if err != nil {
			s.cannotRead(path, place{}, "", err, "fix or remove it")
			continue
		}
		s.limits = append(s.limits, Document{Name: path, Data: data})
	}
}

// readSecret returns the content of the secret file. A stream is read once, at the start. A stream that appears later
// is refused, because it may never get a writer.
func (s *Sources) readSecret(path string) ([]byte, error) {
	switch {
	case path == s.streams.secret:
		return s.streams.has, nil
	case path == s.secretFile && (s.secret != nil || s.secretErr != nil):
		return s.secret, s.secretErr
	case s.streams.ended || !isStream(path):
		return readFile(path)
	}
	data, err := readStream(path)
	if err == nil {
		s.streams.secret, s.streams.has = path, data
	}
	return data, err
}

// counts reports whether a file of limits_dir is read. This excludes the backup and swap files of editors.
func counts(name string) bool {
	ext := filepath.Ext(name)
	return (ext == ".yaml" || ext == ".yml") && !strings.HasPrefix(name, ".")
}

func sameAsOne(seen []os.FileInfo, info os.FileInfo) bool {
	for _, other := range seen {
		if os.SameFile(other, info) {
			return true
		}
	}
	return false
}

func (s *Sources) cannotRead(source string, at place, field string, err error, remedy string) {
	if lacks(err) {
		s.lacking = err
	}
	var p *fs.PathError
	text := err.Error()
	if errors.As(err, &p) {
		text = "cannot be read: " + p.Err.Error()
		if p.Path != source {
			text = p.Path + " " + text
		}
	}
	s.unread = append(s.unread,
		Problem{Source: source, Line: at.line, Column: at.column, Field: field, Text: text + "; " + remedy})
}

// Config merges and checks the sources. The node's name defaults to the host name. The error is [Problems], or a read
// error.
func (s *Sources) Config() (Config, error) {
	if s.mainErr != nil {
		return Config{}, s.mainErr
	}
	l := merge(s.main, s.environ, s.flags, s.limits...)
	l.problems = append(l.problems, s.unread...)
	s.limitAt, s.fieldAt = l.limitAt, maps.Clone(l.at)
	l.readSecret(s.readSecret)
	s.streams.ended = true
	l.placePaths()
	l.readSecurity(func(name string) extra { return s.extras[name] })
	if s.Emptied() != nil {
		l.warn("%s is empty, so it sets nothing: check that it is the right file, or write `limits: []`", s.path)
	}
	cfg, err := l.finish()
	if err != nil {
		return Config{}, err
	}
	if cfg.Node.Node == "" {
		host, err := os.Hostname()
		if err != nil || host == "" {
			return Config{},
				errors.New("config: this machine has no host name: give the node a name with --node or JATAH_NODE")
		}
		cfg.Node.Node = host
	}
	return cfg, nil
}

// Given says whether a field, by its path such as cluster.bind, was set anywhere. Call it after Config.
func (s *Sources) Given(path string) bool {
	_, ok := s.fieldAt[path]
	return ok
}

// InFile reports whether a field's final value comes from the configuration file. Call it after Config.
func (s *Sources) InFile(path string) bool {
	at, ok := s.fieldAt[path]
	return ok && at.layer == inFile
}

// Path returns the path of the configuration file, or "".
func (s *Sources) Path() string { return s.path }

// Fingerprint hashes the names, contents and read errors of all files.
func (s *Sources) Fingerprint() [sha256.Size]byte {
	h := sha256.New()
	add := func(b []byte) {
		_ = binary.Write(h, binary.BigEndian, uint64(len(b))) // writing to a hash never fails
		h.Write(b)
	}
	if s.mainErr != nil {
		add([]byte(s.mainErr.Error()))
	}
	add(s.content())
	add([]byte(s.secretFile))
	add(s.secret)
	if s.secretErr != nil {
		add([]byte(s.secretErr.Error()))
	}
	for _, d := range s.limits {
		add([]byte(d.Name))
		add(d.Data)
	}
	for _, p := range s.unread {
		add([]byte(p.Error()))
	}
	for _, name := range slices.Sorted(maps.Keys(s.extras)) {
		add([]byte(name))
		if one := s.extras[name]; one.err != nil {
			add([]byte(one.err.Error()))
		} else {
			add(one.data)
		}
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// Starved returns an error if a file could not be read for lack of file descriptors or memory. Such a snapshot says
// nothing about the files.
func (s *Sources) Starved() error {
	errs := []error{s.mainErr, s.secretErr, s.lacking}
	for _, name := range slices.Sorted(maps.Keys(s.extras)) {
		errs = append(errs, s.extras[name].err)
	}
	if i := slices.IndexFunc(errs, lacks); i >= 0 {
		return errs[i]
	}
	return nil
}

func lacks(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// Paths returns the files and the directory to watch. They need not exist.
func (s *Sources) Paths() (paths []string) {
	if s.path != "" && !s.fixed {
		paths = append(paths, s.path)
	}
	if s.secretWatched() {
		paths = append(paths, s.secretFile)
	}
	if s.dir != "" {
		paths = append(paths, s.dir)
	}
	paths = append(paths, slices.Sorted(maps.Keys(s.extras))...)
	return append(paths, s.entries...)
}

// LimitFiles are the names of the files that were read in limits_dir.
func (s *Sources) LimitFiles() (names []string) {
	for _, d := range s.limits {
		names = append(names, filepath.Base(d.Name))
	}
	return names
}

// Emptied returns an error if the configuration file exists but sets nothing. A full disk or an interrupted save leaves
// such a file.
func (s *Sources) Emptied() error {
	if s.main == nil {
		return nil
	}
	for line := range bytes.Lines(bytes.TrimPrefix(s.main.Data, []byte("\ufeff"))) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		if !slices.Contains([]string{"", "---", "...", "{}", "null", "~"}, string(bytes.TrimSpace(line))) {
			return nil
		}
	}
	return Problems{{Source: s.path, Line: 1, Column: 1,
		Text: "the file is empty: to remove all settings, write `limits: []`"}}
}
