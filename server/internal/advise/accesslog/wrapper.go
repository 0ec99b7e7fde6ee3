package accesslog

import (
	"bytes"
	"regexp"
	"strings"
)

const (
	isoTime    = `\d{4}-\d\d-\d\dT\S+`
	syslogHost = `(?:<\d+>)?(?:\w{3} +\d+ [\d:.]+|` + isoTime + `) \S+ `
	syslogTag  = `[\w./-]+(?:\[\d+\])?: +`

	// dockerChunk is the size in bytes at which Docker splits a line.
	dockerChunk = 16 << 10
)

var (
	// criPrefix begins each line under /var/log/pods. P marks a part of a line, and F its last part.
	criPrefix = regexp.MustCompile(`^` + isoTime + ` (stdout|stderr) ([PF])(?: |$)`)
	// linePrefix is what other tools put before a line. Several may follow each other.
	linePrefix = regexp.MustCompile(`^(?:` + strings.Join([]string{
		syslogHost + syslogTag,             // syslog and journalctl
		isoTime + ` +`,                     // docker logs and kubectl logs, with --timestamps
		`[\w.@-]+ +\| *`,                   // docker compose logs and docker service logs
		`\x1b(?:\[[\d;?]*[A-Za-z]|[78]) *`, // Compose's codes for a terminal: colors, erasing a line, moving the cursor
		`\[pod/\S+\] `,                     // kubectl logs --prefix
	}, "|") + `)+`)
	// foldedLine is how syslog repeats the line before it. It is anchored, so that no client can forge it in a header.
	foldedLine = regexp.MustCompile(
		`^` + syslogHost + `(?:` + syslogTag + `)?(?:--- )?(?:last )?message repeated (\d{1,7}) time`)
)

// unwrapper takes lines out of what collectors of logs put around them. It joins the parts of a long line.
type unwrapper struct {
	parts [2][]byte // of standard output and standard error, whose parts may alternate
}

// unwrap returns the line within a wrapper, which is empty until its last part arrives. ok is false without a wrapper.
func (u *unwrapper) unwrap(line []byte) (inner []byte, ok bool) {
	if match := criPrefix.FindSubmatch(line); match != nil {
		return u.join(line[len(match[0]):], match[1], match[2][0] == 'P'), true
	}
	if prefix := linePrefix.Find(line); prefix != nil {
		return line[len(prefix):], true
	}
	// Docker's json-file and Fluent Bit have the field log, and journalctl and most other collectors have message.
	if inner = text(lookup(line, "log"), false); inner != nil {
		isPart := len(inner) >= dockerChunk && !bytes.HasSuffix(inner, []byte("\n"))
		return u.join(inner, text(lookup(line, "stream"), false), isPart), true
	}
	inner = text(lookup(line, "message"), false)
	return inner, inner != nil
}

// join collects a part. Like readLine, it drops the end of a line that is longer than maxLine.
func (u *unwrapper) join(part, stream []byte, more bool) (line []byte) {
	parts := &u.parts[0]
	if string(stream) == "stderr" {
		parts = &u.parts[1]
	}
	if len(*parts) <= maxLine {
		*parts = append(*parts, part...)
	}
	if !more {
		line, *parts = *parts, (*parts)[:0]
	}
	return line
}
