package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/config"
)

func secretsIn(t *testing.T, path string) (fps []string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	secrets, err := config.ParseSecrets(data)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range secrets {
		fps = append(fps, cluster.Fingerprint(s))
	}
	return fps
}

func TestKeysAreMadeAndChangedInThreeSteps(t *testing.T) {
	code, one, _ := runCommand(nil, "key", "new")
	_, two, _ := runCommand(nil, "key", "new")
	if secrets, err := config.ParseSecrets([]byte(one + two)); code != 0 || err != nil || len(secrets) != 2 ||
		len(secrets[0]) != 32 {
		t.Fatalf("%d %q %q %v", code, one, two, err)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "secret")
	if err := os.WriteFile(path, []byte("# ours\n\n"+one), 0o644); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(dir, "link")
	if err := os.Symlink("secret", link); err != nil {
		t.Fatal(err)
	}
	old := secretsIn(t, path)[0]
	step := func(want ...string) string {
		t.Helper()
		code, out, text := runCommand(nil, "key", "rotate", "--file", link)
		if code != 0 || !strings.Contains(out, "copy "+link+" to every other node") {
			t.Fatalf("%d %q %q", code, out, text)
		}
		for _, w := range want {
			if !strings.Contains(out, w) {
				t.Errorf("%q is not in %q", w, out)
			}
		}
		return strings.Join(secretsIn(t, path), " ")
	}
	got := step("step 1 of 3", old)
	next, ok := strings.CutPrefix(got, old+" ")
	if !ok || len(next) != 8 {
		t.Fatalf("%q", got)
	}
	if got := step("step 2 of 3", next); got != next+" "+old {
		t.Errorf("%q", got)
	}
	if code, out, _ := runCommand(nil, "key", "list", "--file", path); code != 0 ||
		out != fmt.Sprintf("%s: %s used\n%s: %s accepted\n", path, next, path, old) {
		t.Errorf("%d %q", code, out)
	}
	if got := step("step 3 of 3", "complete"); got != next {
		t.Errorf("%q", got)
	}
	data, _ := os.ReadFile(path)
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 ||
		!strings.HasPrefix(string(data), "# ours\n\n") {
		t.Errorf("%v %v %q", info, err, data)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("left behind: %v", entries)
	}
	if got := step("step 1 of 3"); !strings.HasPrefix(got, next+" ") {
		t.Errorf("a change after it: %q", got)
	}
}

func TestKeyRefusesWhatItCannotDo(t *testing.T) {
	dir := t.TempDir()
	file := func(content string) string {
		path := filepath.Join(dir, "f")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	a, b, c := newSecret(), newSecret(), newSecret()
	for _, x := range []struct {
		code int
		want string
		args []string
	}{
		{exitUsage, "needs one of: new | list | rotate", nil},
		{exitUsage, `"turn" is not one of`, []string{"turn"}},
		{exitUsage, "needs --file", []string{"list"}},
		{exitUsage, "needs --file", []string{"rotate"}},
		{exitFailed, "no such file", []string{"rotate", "--file", filepath.Join(dir, "absent")}},
		{exitFailed, "has no secret in it", []string{"--file", file("# nothing\n"), "rotate"}},
	} {
		if code, _, err := runCommand(nil, append([]string{"key"}, x.args...)...); code != x.code ||
			!strings.Contains(err, x.want) {
			t.Errorf("%q: %d %q, want %q", x.args, code, err, x.want)
		}
	}
	// A node in the environment is asked as one that --addr names.
	nobody := []string{"JATAH_ADDR=http://127.0.0.1:1"}
	kept := file(a + "\n")
	for _, args := range [][]string{{"key", "list"}, {"key", "rotate", "--file", kept}} {
		if code, _, err := runCommand(nobody, args...); code != exitFailed ||
			!strings.Contains(err, "no answer from http://127.0.0.1:1") {
			t.Errorf("%q: %d %q", args, code, err)
		}
	}
	if after, _ := os.ReadFile(kept); string(after) != a+"\n" {
		t.Errorf("a step was made without asking: %q", after)
	}
	for content, want := range map[string]string{
		a + "\n" + b + "\n":            "neither is marked as new",
		a + "\n" + b + "\n" + c + "\n": "has 3 secrets",
		a + "\n" + a + "\n":            "line 2 repeats an earlier secret",
		"x" + a:                        "line 1 is not base64",
	} {
		path := file(content)
		code, _, err := runCommand(nil, "key", "rotate", "--file", path)
		after, _ := os.ReadFile(path)
		if code != exitFailed || !strings.Contains(err, want) || strings.Contains(err, a) || string(after) != content {
			t.Errorf("%d %q, want %q", code, err, want)
		}
	}
}

// A step is told when it is made, and not when it could not be written.
func TestKeyTellsStepsThatWereMade(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "f")
	a := newSecret()
	if err := os.WriteFile(path, []byte("# ours\r\n"+a+"\r\n"), 0o600); err != nil { // as from Windows
		t.Fatal(err)
	}
	for i := range 3 {
		if code, out, err := runCommand(nil, "key", "rotate", "--file", path); code != 0 ||
			!strings.HasPrefix(out, fmt.Sprintf("step %d of 3", i+1)) {
			t.Fatalf("step %d: code %d, %s%s", i+1, code, out, err)
		}
		if data, err := os.ReadFile(path); err != nil || i > 0 && strings.Count(string(data), "\r") > 1 ||
			!strings.HasPrefix(string(data), "# ours") {
			t.Errorf("after step %d: %q, %v", i+1, data, err)
		}
	}
	if err := os.Chmod(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o700)
	if f, err := os.Create(filepath.Join(dir, "x")); err == nil {
		f.Close()
		t.Skip("this user may write everywhere")
	}
	before, _ := os.ReadFile(path)
	code, out, err := runCommand(nil, "key", "rotate", "--file", path)
	if after, _ := os.ReadFile(path); code != exitFailed || out != "" || !strings.Contains(err, "permission denied") ||
		string(after) != string(before) {
		t.Errorf("code %d, %q %q", code, out, err)
	}
}
