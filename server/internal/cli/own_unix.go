//go:build unix

package cli

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// ownAs gives a file the owner of the one it is to replace, so that a node that does not run as root can still read it.
func ownAs(f *os.File, old os.FileInfo) error {
	was, ok := old.Sys().(*syscall.Stat_t)
	if !ok || int(was.Uid) == os.Geteuid() && int(was.Gid) == os.Getegid() {
		return nil
	}
	return f.Chown(int(was.Uid), int(was.Gid))
}

// serviceStateDir is the state directory that systemd gives to deploy/jatah.service.
const serviceStateDir = "/var/lib/jatah"

// becomeServiceUser turns a process of root into one of serviceUser, for good, if the directory of the configuration
// file has that user's group. It reports whether it did.
func becomeServiceUser(configFile string) (bool, error) {
	if os.Geteuid() != 0 || configFile == "" {
		return false, nil
	}
	u, err := user.Lookup(serviceUser)
	if err != nil || groupOf(filepath.Dir(configFile)) != u.Gid {
		return false, nil //nolint:nilerr // A machine without the package has no such user.
	}
	others, err := u.GroupIds() // such as ssl-cert, which may read the machine's keys
	if err != nil {
		return false, err
	}
	ids := make([]int, 2+len(others))
	for i, text := range append([]string{u.Uid, u.Gid}, others...) {
		if ids[i], err = strconv.Atoi(text); err != nil {
			return false, err
		}
	}
	uid, gid, groups := ids[0], ids[1], ids[1:]
	err = errors.Join(
		os.Setenv("STATE_DIRECTORY", serviceStateDir), // or the default state_dir would be in root's home
		// The user changes last, because only root may change its groups.
		syscall.Setgroups(groups), syscall.Setgid(gid), syscall.Setuid(uid))
	return err == nil, err
}

// groupOf returns the number of a file's group, or "" if it is unknown.
func groupOf(path string) string {
	var stat syscall.Stat_t
	if syscall.Stat(path, &stat) != nil {
		return ""
	}
	return strconv.FormatUint(uint64(stat.Gid), 10)
}
