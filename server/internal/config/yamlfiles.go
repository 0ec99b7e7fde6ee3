package config

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/core/nodeconfig"
)

// yamlFiles is a snapshot of limits_dir, or of one path of envoy.config.
type yamlFiles struct {
	path string // "": there is no limits_dir
	at   place  // where the path was set

	files       []Document // in the order of their names
	problems    Problems   // about files that cannot be read
	resourceErr error      // a lack of resources that kept a file from being read
}

// readYAMLDir follows links, skips hidden names, and reads a file with two names once. A mounted config map needs
// that: limits.yaml links to ..data/limits.yaml, and ..data links to a hidden directory. The configuration file is
// skipped too.
func readYAMLDir(field, path string, at place, configFile string) yamlFiles {
	dir := yamlFiles{path: path, at: at}
	if path == "" {
		return dir
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		dir.cannotRead(at, field, err, "create the directory, or remove the setting")
		return dir
	}
	var seen []os.FileInfo
	if info, err := os.Stat(configFile); err == nil {
		seen = append(seen, info)
	}
	for _, entry := range entries {
		if !isYAMLFile(entry.Name()) {
			continue
		}
		file := filepath.Join(path, entry.Name())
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
		data, err := nodeconfig.ReadFile(file)
		if err != nil {
			dir.cannotRead(place{source: file}, "", err, "fix or remove it")
			continue
		}
		dir.files = append(dir.files, Document{Name: file, Data: data})
	}
	return dir
}

// readYAMLPath reads one file of any name, or a directory.
func readYAMLPath(field, path string, at place, configFile string) yamlFiles {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return readYAMLDir(field, path, at, configFile)
	}
	one := yamlFiles{path: path, at: at}
	data, err := nodeconfig.ReadFile(path)
	if err != nil {
		one.cannotRead(at, field, err, "name a file or a directory that exists")
		return one
	}
	one.files = []Document{{Name: path, Data: data}}
	return one
}

// isYAMLFile reports whether a file of a directory is read. This excludes the backup and swap files of editors.
func isYAMLFile(name string) bool {
	ext := filepath.Ext(name)
	isYAML := ext == ".yaml" || ext == ".yml"
	return isYAML && !strings.HasPrefix(name, ".")
}

func (d *yamlFiles) cannotRead(at place, field string, err error, remedy string) {
	if isOutOfResources(err) {
		d.resourceErr = err
	}
	text := err.Error()
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		text = "cannot be read: " + pathErr.Err.Error()
		if pathErr.Path != at.source {
			text = pathErr.Path + " " + text
		}
	}
	d.problems = append(d.problems, at.problem(field, text+cmp.Or(adviceFor(err, remedy), "; "+remedy)))
}
