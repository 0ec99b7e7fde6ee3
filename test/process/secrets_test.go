package process

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/server/config"
)

// Three processes change their secret while they decide. No step is made before all members have the last one.
func TestRunningNodesChangeTheirSecret(t *testing.T) {
	besideOthers(t)
	dir := t.TempDir()
	first := newSecret()
	var files []string
	write := func(path, content string) {
		t.Helper()
		if err := os.WriteFile(path+".tmp", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".tmp", path); err != nil {
			t.Fatal(err)
		}
	}
	var servers []*server
	for i := range 3 {
		path := filepath.Join(dir, fmt.Sprint("secret", i+1))
		write(path, first+"\n")
		files = append(files, path)
		args := []string{
			"--node", fmt.Sprint("n", i+1), "--bind", "127.0.0.1:0", "--expect", "3", "--secret-file", path,
			"--limit", "api=100000/s",
		}
		if i > 0 {
			args = append(args, "--join", servers[0].bind)
		}
		servers = append(servers, startServer(t, args...))
	}
	for _, s := range servers {
		s.waitReady()
		wait(t, "all members being seen", func() bool { return len(s.members("alive")) == 3 })
	}
	var ended atomic.Bool
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		for i := 0; !ended.Load(); i++ {
			if d, err := servers[i%3].request(servers[i%3].web, "api", fmt.Sprint(i%50)); err != nil || !d.OK {
				t.Errorf("n%d: %+v %v", i%3+1, d, err)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}()
	addr := "http://" + servers[2].http
	rotate := func() (int, string, string) {
		return program(t, "secret", "rotate", "--file", files[0], "--addr", addr)
	}
	for step := range 3 {
		wait(t, "all having the last step", func() bool {
			code, _, _ := rotateWouldDo(t, files[0], addr)
			return code == 0
		})
		if code, _, err := rotate(); code != 0 {
			t.Fatalf("step %d: %s", step+1, err)
		}
		before := secretsIn(t, files[0])
		if code, _, err := rotate(); code != exitFailed || !strings.Contains(err, "nothing was changed") ||
			fmt.Sprint(secretsIn(t, files[0])) != fmt.Sprint(before) {
			t.Errorf("step %d again, before the others have it: %d %q", step+1, code, err)
		}
		data, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		if step == 1 {
			write(files[2], "nonsense") // stays as it was
			wait(t, "a bad file being rejected", func() bool {
				return servers[2].findLog("configuration rejected") != nil
			})
		}
		write(files[1], string(data))
		write(files[2], string(data))
	}
	last := secretsIn(t, files[0])
	wait(t, "all having the new one only", func() bool {
		_, out, _ := program(t, "secret", "list", "--addr", addr)
		return strings.Count(out, last[0]+"  -") == 3
	})
	ended.Store(true)
	<-finished
	old := filepath.Join(dir, "old")
	write(old, first)
	stranger := launch(t, "--http", "127.0.0.1:0", "--node", "n4", "--bind", "127.0.0.1:0", "--join", servers[0].bind,
		"--secret-file", old)
	if code := stranger.exitCode(); code != exitFailed || !strings.Contains(stranger.text(), "secret") {
		t.Errorf("with the old secret: %d %s", code, stranger.text())
	}
	for _, s := range servers {
		if s.findLog("secrets changed") == nil || strings.Contains(s.text(), first) || len(s.members("alive")) != 3 {
			t.Errorf("%s", s.text())
		}
	}
	for _, s := range servers {
		terminate(t, s)
	}
}

// rotateWouldDo says whether a step is possible, without making it.
func rotateWouldDo(t *testing.T, file, addr string) (int, string, string) {
	tmp := file + ".try"
	data, err := os.ReadFile(file)
	if err != nil {
		return exitFailed, "", err.Error()
	}
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return exitFailed, "", err.Error()
	}
	defer os.Remove(tmp)
	return program(t, "secret", "rotate", "--file", tmp, "--addr", addr)
}

func newSecret() string {
	secret := make([]byte, 32)
	rand.Read(secret)
	return base64.StdEncoding.EncodeToString(secret)
}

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
