package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"runtime"
	"strconv"
	"syscall"
)

// maxFile bounds the size of a configuration file. Ten thousand limits fit.
const maxFile = 4 << 20

// readFile reads a regular file. It rejects other files, because a pipe may block for ever.
func readFile(path string) ([]byte, error) {
	// Without O_NONBLOCK, opening a pipe blocks until it has a writer. A pipe may replace the file at any time, so
	// check the type after opening.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errIrregular}
	}
	return readBounded(f, path)
}

var errIrregular = errors.New("it is not a regular file; only the configuration may be a pipe, and only at startup")

// readStream reads a file of any kind, once.
func readStream(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readBounded(f, path)
}

func readBounded(f *os.File, path string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", path, maxFile>>20)
	}
	return data, nil
}

// isStream reports whether a file exists and can be read only once, as a pipe can.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// credentialFile is the content of a file with secrets, tokens, certificates or a key.
type credentialFile struct {
	data          []byte
	err           error
	worldReadable bool
}

func readCredentialFile(path string) (file credentialFile) {
	file.data, file.err = readFile(path)
	if info, err := os.Stat(path); err == nil && runtime.GOOS != "windows" {
		file.worldReadable = info.Mode().Perm()&0o004 != 0
	}
	return file
}

// credentialFiles returns the paths of the secret, token and TLS files that are set, by field.
func (c *Config) credentialFiles() map[string]*string {
	paths := map[string]*string{tokensFilePath: &c.TokensFile, secretFilePath: &c.SecretFile}
	if t := c.TLS; t != nil {
		paths[certPath] = &t.CertFile
		paths[keyPath] = &t.KeyFile
		paths[clientCAPath] = &t.ClientCAFile
	}
	for field, path := range paths {
		if *path == "" {
			delete(paths, field)
		}
	}
	return paths
}

// adviceFor returns what to append to the error of a read: ifAbsent if the file does not exist, how to grant access if
// it was refused, and otherwise "".
func adviceFor(err error, ifAbsent string) string {
	pathErr, hasPath := errors.AsType[*fs.PathError](err)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "; " + ifAbsent
	case errors.Is(err, fs.ErrPermission) && hasPath && runtime.GOOS != "windows":
		return "; " + howToGrantAccess(pathErr.Path)
	}
	return ""
}

// howToGrantAccess says how to let this process read a file. The advice has a condition, because someone who checks a
// node's files may not be the node's user, and must then not take the files away from it.
func howToGrantAccess(path string) string {
	name, group := strconv.Itoa(os.Geteuid()), strconv.Itoa(os.Getegid())
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	if g, err := user.LookupGroupId(group); err == nil {
		group = g.Name
	}
	if _, err := os.Stat(path); err != nil {
		return fmt.Sprintf("the user %s cannot enter a directory on this path: keep the file in one that the node "+
			"can enter, such as /etc/jatah", name)
	}
	return fmt.Sprintf("use sudo if %s is not the node's user, and otherwise run: chgrp %s %s && chmod g+rX %[3]s",
		name, group, path)
}

// isOutOfResources reports whether the process lacks file descriptors or memory.
func isOutOfResources(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}
