package script

import (
	"flag"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

var record = flag.Bool("record", false, "write the replies of redis-server to "+recorded)

const recorded = "testdata/replies.txt"

func recordedLines(t testing.TB) []string {
	text, err := os.ReadFile(recorded)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(string(text), "\n")
}

func isReply(line string) bool { return strings.HasPrefix(line, "\t") }
func isScript(line string) bool {
	return line != "" && !isReply(line) && !strings.HasPrefix(line, "--")
}

// ownWords matches the errors that gopher-lua words in its own way.
var ownWords = regexp.MustCompile(`^(-ERR user_script:\d+:|-ERR Error compiling script).*`)

func inOneLine(reply string) string {
	return ownWords.ReplaceAllString(strings.TrimSpace(strings.ReplaceAll(reply, "\r\n", " ")), "$1")
}

func TestRecordedReplies(t *testing.T) {
	if *record {
		recordReplies(t)
	}
	lines := recordedLines(t)
	for i, line := range lines {
		if !isScript(line) {
			continue
		}
		if got := eval(newTx(), strings.ReplaceAll(line, "⏎", "\n")); "\t"+inOneLine(got) != lines[i+1] {
			t.Errorf("%s\ngot\t%q\nwant%s", line, got, lines[i+1])
		}
	}
}

func recordReplies(t *testing.T) {
	redis, lines := startRedis(t), slices.DeleteFunc(recordedLines(t), isReply)
	for i, line := range lines {
		if isScript(line) {
			redis.do("FLUSHALL")
			lines[i] += "\n\t" + inOneLine(redis.eval(strings.ReplaceAll(line, "⏎", "\n")))
		}
	}
	if err := os.WriteFile(recorded, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestRandomScriptsAgreeWithRedis(t *testing.T) {
	scale.SkipIfShort(t)
	redis, r := startRedis(t), rand.New(rand.NewPCG(scale.FirstSeed(), 0))
	scripts, failed := scale.Times(300), 0
	for range scripts {
		body := expand(r, "<script>", 0)
		got, want := eval(newTx(), body), redis.eval(body)
		if inOneLine(got) != inOneLine(want) {
			t.Errorf("%s\ngot  %q\nwant %q", body, got, want)
		}
		if want[0] == '-' {
			failed++
		}
	}
	if failed > scripts/4 {
		t.Errorf("%d scripts ended in an error, so they compared little", failed)
	}
}

type realRedis struct {
	t    *testing.T
	conn net.Conn
}

func startRedis(t *testing.T) *realRedis {
	version, _ := exec.Command("redis-server", "--version").Output()
	if !regexp.MustCompile(`v=([89]|\d\d)\.`).Match(version) {
		t.Skip("needs redis-server 8 or later")
	}
	redis := &realRedis{t, proctest.Redis(t)}
	redis.do("HELLO", []byte("3"))
	return redis
}

func (r *realRedis) eval(body string) string {
	return r.do("EVAL", slices.Concat([][]byte{[]byte(body), []byte("2")}, testKeys, testArgs)...)
}

func (r *realRedis) do(name string, args ...[]byte) string {
	if _, err := r.conn.Write(resp.AppendCommand(nil, slices.Insert(args, 0, []byte(name))...)); err != nil {
		r.t.Fatal(err)
	}
	var reply []byte
	for buf := make([]byte, 4096); resp.ReplyLen(reply) == 0; {
		n, err := r.conn.Read(buf)
		if err != nil {
			r.t.Fatal(err)
		}
		reply = append(reply, buf[:n]...)
	}
	return string(reply)
}
