package pages

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

var shell = flag.Bool("shell", false, "run the commands of the pages, each page in namespaces of its own")

var (
	// call matches jatah in the place of a command, with its subcommand and arguments.
	call = regexp.MustCompile(
		`(?m)(?:(?:^|[;|&(] ?|(?:until|do|sudo) )\s*(?:\w+=\S+ )*jatah|\./jatah|go run \./cmd/jatah) ` +
			`([a-z]+)([^|;&#\n]*)`)
	flagName = regexp.MustCompile(` --[a-z][a-z-]*`)
	// ownPath matches a path into the repository, and otherDir a command that leaves its root.
	ownPath  = regexp.MustCompile(`(?m)(?:^|[ =])(?:\./)?([\w.]+)((?:/[\w-]+(?:\.\w+)*)+)`)
	otherDir = regexp.MustCompile(`(?:\bcd|go -C) ([\w/]+)`)
	// madeDir matches the directory that a block fills with new credentials, which no clone has beforehand.
	madeDir = regexp.MustCompile(`new-credentials\.sh (\S+)`)
)

// helps caches the help text of each command.
var helps = map[string]string{}

// helpOf returns the help text of a command, such as "take" or "override import".
func helpOf(t *testing.T, command string) (help string, err error) {
	if helps[command] == "" {
		helps[command], err = runJatah(t, append(strings.Fields(command), "-h")...)
	}
	return helps[command], err
}

// checkCalls checks that jatah has the subcommands and flags that a script uses.
func checkCalls(t *testing.T, script string) error {
	for _, m := range call.FindAllStringSubmatch(strings.ReplaceAll(script, "\\\n", " "), -1) {
		if m[1] == "help" {
			continue
		}
		command := m[1]
		help, err := helpOf(t, command)
		if args := strings.Fields(m[2]); len(args) > 0 && strings.Contains(help, "\n  "+args[0]+"  ") {
			command += " " + args[0] // the help lists it as a subcommand, which has flags of its own
			help, err = helpOf(t, command)
		}
		if err != nil {
			return err
		}
		for _, name := range flagName.FindAllString(m[2], -1) {
			if !strings.Contains(help, name+" ") && !strings.Contains(help, name+"[=") {
				return fmt.Errorf("jatah %s has no flag%s", command, name)
			}
		}
	}
	return nil
}

func checkPaths(script string) error {
	dir := "."
	if m := otherDir.FindStringSubmatch(script); m != nil {
		dir = m[1]
	}
	for _, m := range ownPath.FindAllStringSubmatch(script, -1) {
		top, path := m[1], m[1]+m[2]
		if made := madeDir.FindStringSubmatch(script); made != nil && strings.HasPrefix(path+"/", made[1]+"/") {
			continue
		}
		if strings.Trim(top, ".") != "" && exists(top) && !exists(path) && !exists(dir+"/"+path) {
			return fmt.Errorf("%s does not exist", path)
		}
	}
	return nil
}

func TestCommandsExist(t *testing.T) {
	scale.SkipIfSmall(t)
	needProgram(t, "bash")
	check := func(t *testing.T, b block) error {
		if out, err := exec.CommandContext(t.Context(), "bash", "-n", "-c", b.text).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return errors.Join(checkCalls(t, b.text), checkPaths(b.text))
	}
	for _, wrong := range []string{"if true", "jatah run", "./jatah serve \\\n --port 1", "go run ./examples/none",
		"jatah override import plans.csv --permanent"} {
		if check(t, block{text: wrong}) == nil {
			t.Errorf("the check accepts %q", wrong)
		}
	}
	eachBlock(t, "sh", check)
}

func TestCommandsInProseExist(t *testing.T) {
	eachPage(t, func(t *testing.T, p page) {
		// Upgrade steps name the commands and flags that are gone.
		if p.path == "CHANGELOG.md" {
			return
		}
		for _, span := range codeSpan.FindAllString(p.prose, -1) {
			if err := checkCalls(t, strings.Trim(span, "`")); err != nil {
				t.Errorf("%s: invalid command %s: %v", p.path, span, err)
			}
		}
	})
}

// isolate mounts the copy $1 over the repository $2, because Go's build cache knows packages by their path.
// Then it runs the remaining arguments there.
const isolate = `ip link set lo up && mount --bind "$1" "$2" && cd "$2" && shift 2 && exec "$@"`

// prelude has a curl that waits until the port is open, as a reader does who has just started a server.
const prelude = `set -e
curl() {
	bash -c '[[ $* =~ //(127\.0\.0\.1|localhost):([0-9]+) ]] || exit 0
		until (: <"/dev/tcp/127.0.0.1/${BASH_REMATCH[2]}") 2>/dev/null; do sleep 0.1; done' wait "$@"
	command curl "$@"
}
`

// inBash returns the command that runs a script in bash.
func inBash(script string) []string {
	return []string{"bash", "-c", `trap 'echo "failed: $BASH_COMMAND"' ERR; ` + script}
}

// inZsh returns the command that types a script into zsh, the shell of a Mac. It is interactive, because only then does
// zsh expand "!" and take "#" for an ordinary word.
func inZsh(script string) []string {
	return []string{"bash", "-c", `PS1= PS2= zsh -f -i +Z +o promptsp <<<"$0"`, script}
}

const blockMark = "== commands of line "

// script joins the page's commands and files.
func (p page) script() string {
	script := prelude
	for _, b := range p.blocks {
		if b.has("file") {
			script += fmt.Sprintf("cat >%s <<'END_OF_BLOCK'\n%sEND_OF_BLOCK\n", b.notes["file"], b.text)
		} else if b.language == "sh" && !b.has("skip") {
			script += fmt.Sprintf("echo '%s%d'\n%s", blockMark, b.line, b.text)
		}
	}
	return script
}

// run runs a command with a network of its own. The kernel ends all of its processes when the command ends.
func run(t *testing.T, command []string) (output string) {
	original, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	clone := t.TempDir()
	for _, file := range files(t, "") {
		write(t, filepath.Join(clone, file), read(t, file))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--pid", "--mount-proc", "--kill-child",
		"bash", "-c", isolate, "page", clone, original)
	cmd.Args = append(cmd.Args, command...)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "GOPROXY=off", "GOSUMDB=off", "no_proxy=*",
		"PIP_NO_INDEX=1", "PIP_COMPILE=0", "STATE_DIRECTORY=", "XDG_STATE_HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func (p page) runs() bool {
	return p.path == "README.md" || strings.HasPrefix(p.path, "docs/start/") || strings.Contains(p.text, "<!-- run -->")
}

// Without a virtual environment of the page's own, Debian refuses a reader's "pip install". Here it would change the
// packages of the other tests, and those would hide a package that the page forgets.
func TestPipRunsInANewEnvironment(t *testing.T) {
	const activate = "python3 -m venv venv && source venv/bin/activate\n"
	eachPage(t, func(t *testing.T, p page) {
		for _, b := range p.blocks {
			before, _, installs := strings.Cut(b.text, "pip install")
			if !installs || b.language != "sh" {
				continue
			}
			runs := p.runs() && !b.has("skip")
			if runs && !strings.Contains(before, activate) {
				t.Errorf("%s:%d: pip install must follow %q", p.path, b.line, activate)
			}
			if !runs && strings.HasPrefix(p.path, "docs/") {
				t.Errorf("%s:%d: no test runs this pip install", p.path, b.line)
			}
		}
	})
}

func TestCommandsRun(t *testing.T) {
	if !*shell {
		t.Skip("needs -shell")
	}
	eachPage(t, func(t *testing.T, p page) {
		if !p.runs() {
			return
		}
		t.Parallel()
		if !strings.Contains(p.text, "2>>jatah.log") {
			p.checkOutput(t, run(t, inBash(p.script())))
			return
		}
		output, log, _ := strings.Cut(run(t, inBash(p.script()+"wait; echo '"+logMark+"'; cat jatah.log")), logMark)
		p.checkOutput(t, output)
		checkHealthyLog(t, log)
		t.Run("zsh", func(t *testing.T) { p.checkOutput(t, run(t, inZsh(p.script()))) })
	})
}

const logMark = "== jatah.log"

// overloaded matches the warnings that a busy machine causes, as one that builds the programs of other pages is.
var overloaded = regexp.MustCompile(`was paused|round trip|answers late|cannot reach the owner|no leader responds|` +
	`deciding by fallback`)

// checkHealthyLog checks that a reader who looks for errors in a page's jatah.log finds none.
func checkHealthyLog(t *testing.T, log string) {
	if !strings.Contains(log, "started as a peer") {
		t.Errorf("jatah.log lacks the lines of the nodes: %q", log)
	}
	for line := range strings.Lines(strings.TrimSpace(log)) {
		if !strings.Contains(line, "INFO") && !overloaded.MatchString(line) {
			t.Errorf("jatah.log has the line %q", line)
		}
	}
}

// checkOutput compares what the page's script has printed with the output that the page shows.
func (p page) checkOutput(t *testing.T, output string) {
	var printed string
	for _, b := range p.blocks {
		if b.language == "sh" {
			_, printed, _ = strings.Cut(output, fmt.Sprintf("%s%d\n", blockMark, b.line))
			printed, _, _ = strings.Cut(printed, blockMark)
		}
		if !b.has("output") {
			continue
		}
		for line := range strings.Lines(b.text) {
			pattern := regexp.QuoteMeta(strings.Join(strings.Fields(line), " "))
			pattern = strings.NewReplacer(`\.\.\.`, ".*", " ", `\s+`).Replace(pattern)
			if !regexp.MustCompile(pattern).MatchString(printed) {
				t.Errorf("%s:%d: the commands did not print %q", p.path, b.line, line)
			}
		}
	}
}

// TestCommandsRun runs only the English README, so the translation must have the same commands and output.
func TestTheTranslationHasTheSameBlocks(t *testing.T) {
	same := func(a, b block) bool { return a.text == b.text }
	if !slices.EqualFunc(readPage(t, "README.md").blocks, readPage(t, "README.id.md").blocks, same) {
		t.Error("the code blocks of README.md and README.id.md differ")
	}
}
