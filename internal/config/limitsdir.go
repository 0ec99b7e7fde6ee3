package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// limitsDir is a snapshot of limits_dir.
type limitsDir struct {
	path string // "": there is no limits_dir
	at   place  // where the path was set

	files    []Document // in the order of their names
	entries  []string   // the paths of all YAML files, for Sources.Paths
	problems Problems   // about files that cannot be read
	starved  error      // a lack of resources that kept a file from being read
}

// readLimitsDir follows links, skips hidden names, and reads a file with two names once. A mounted config map needs
// that: limits.yaml links to ..data/limits.yaml, and ..data links to a hidden directory. The configuration file is
// skipped too.
func readLimitsDir(path string, at place, configFile string) limitsDir {
	dir := limitsDir{path: path, at: at}
	if path == "" {
		return dir
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		dir.cannotRead(at, limitsDirPath, err, "make the directory, or remove the setting")
		return dir
	}
	var seen []os.FileInfo
	if info, err := os.Stat(configFile); err == nil {
		seen = append(seen, info)
	}
	for _, entry := range entries {
		if !isLimitsFile(entry.Name()) {
			continue
		}
		file := filepath.Join(path, entry.Name())
		dir.entries = append(dir.entries, file)
		info, err := os.Stat(file)
		if err != nil {
			dir.cannotRead(place{source: file}, "", err, "fix or remove it")
			continue
		}
		repeated := slices.ContainsFunc(seen, func(other os.FileInfo) bool { return os.SameFile(other, info) })
		if repeated || !info.Mode().IsRegular() {
			continue
		}
		seen = append(seen, info)
		data, err := readFile(file)
		if err != nil {
			dir.cannotRead(place{source: file}, "", err, "fix or remove it")
			continue
		}
		dir.files = append(dir.files, Document{Name: file, Data: data})
	}
	return dir
}

// isLimitsFile reports whether a file of limits_dir is read. This excludes the backup and swap files of editors.
func isLimitsFile(name string) bool {
	ext := filepath.Ext(name)
	isYAML := ext == ".yaml" || ext == ".yml"
	return isYAML && !strings.HasPrefix(name, ".")
}

func (d *limitsDir) cannotRead(at place, field string, err error, remedy string) {
	if isOutOfResources(err) {
		d.starved = err
	}
	text := err.Error()
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		text = "cannot be read: " + pathErr.Err.Error()
		if pathErr.Path != at.source {
			text = pathErr.Path + " " + text
		}
	}
	d.problems = append(d.problems, at.problem(field, text+"; "+remedy))
}
