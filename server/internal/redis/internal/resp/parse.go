// Package resp reads and writes the protocol of Redis, in its versions RESP2 and RESP3.
//
// The package works on byte slices and does no I/O. Any bytes are safe to parse.
package resp

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

const (
	// MaxCommand is the longest command, in bytes as they are sent.
	MaxCommand = keyspace.MaxMessage
	// MaxArgs is the highest number of arguments of a command, its name included.
	MaxArgs = 1 << 16

	maxInline = 64 << 10 // as in Redis
	maxHeader = len("$-9223372036854775808\r\n")
)

// protocolError has the words of Redis, which some clients look for.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) }

const (
	errCount  = protocolError("invalid multibulk length")
	errLength = protocolError("invalid bulk length")
	errInline = protocolError("too big inline request")
	errQuotes = protocolError("unbalanced quotes in request")
	errReply  = protocolError("invalid reply")
)

// Parse reads the first command of buf, which is an array of strings or a line of words. The command took n bytes.
// n is 0 if the command is incomplete. An empty line or array gives n > 0 and no arguments; it gets no reply.
//
// cmd uses the memory of args, and its elements point into buf. Parse does not change buf.
// After an error the start of the next command is unknown, so the caller must close the connection.
func Parse(buf []byte, args [][]byte) (cmd [][]byte, n int, err error) {
	cmd = args[:0]
	if len(buf) == 0 {
		return cmd, 0, nil
	}
	if buf[0] != '*' {
		return parseInline(buf, cmd)
	}
	count, n, ok := header(buf)
	if !ok || count > MaxArgs {
		return cmd, 0, errCount
	}
	for range count {
		if n == len(buf) {
			return cmd[:0], 0, nil
		}
		if buf[n] != '$' {
			return cmd[:0], 0, protocolError("expected '$', got '" + string(buf[n:n+1]) + "'")
		}
		size, used, ok := shortHeader(buf[n:])
		if !ok {
			size, used, ok = header(buf[n:])
		}
		remaining := MaxCommand - n - used - len("\r\n")
		if !ok || size < 0 || size > int64(remaining) {
			return cmd[:0], 0, errLength
		}
		end := n + used + int(size)
		if used == 0 || end+2 > len(buf) {
			return cmd[:0], 0, nil
		}
		if buf[end] != '\r' || buf[end+1] != '\n' {
			return cmd[:0], 0, errLength
		}
		cmd = append(cmd, buf[n+used:end:end])
		n = end + 2
	}
	return cmd, n, nil
}

// shortHeader is a fast header for a number of one digit, which most arguments have as their length.
func shortHeader(buf []byte) (number int64, n int, ok bool) {
	if len(buf) < 4 || buf[1]-'0' > 9 || buf[2] != '\r' || buf[3] != '\n' {
		return 0, 0, false
	}
	return int64(buf[1] - '0'), 4, true
}

// header reads a line such as "$12\r\n". An incomplete line gives 0, 0, true.
func header(buf []byte) (number int64, n int, ok bool) {
	number, n, ok = shortHeader(buf)
	if ok {
		return number, n, true
	}
	for i := 2; i < min(len(buf), maxHeader); i++ {
		if buf[i] == '\n' {
			number, ok = ParseInt(buf[1 : i-1])
			return number, i + 1, ok && buf[i-1] == '\r'
		}
	}
	return 0, 0, len(buf) < maxHeader
}

// ParseInt reads an integer as strictly as Redis does: without spaces, a plus sign or leading zeros.
func ParseInt(text []byte) (n int64, ok bool) {
	digits := text
	negative := len(text) > 0 && text[0] == '-'
	if negative {
		digits = text[1:]
	}
	if len(digits) == 0 || len(digits) > 19 {
		return 0, false
	}
	if digits[0] == '0' && len(text) > 1 { // a leading zero, or -0
		return 0, false
	}
	var sum uint64 // 19 digits fit
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		sum = sum*10 + uint64(c-'0')
	}
	if negative {
		return -int64(sum), sum <= -math.MinInt64
	}
	return int64(sum), sum <= math.MaxInt64
}

const spaces = " \t\r\v\f"

func parseInline(buf []byte, cmd [][]byte) ([][]byte, int, error) {
	end := bytes.IndexByte(buf[:min(len(buf), maxInline)], '\n')
	if end < 0 && len(buf) >= maxInline {
		return cmd, 0, errInline
	}
	if end < 0 {
		return cmd, 0, nil
	}
	for line := bytes.TrimLeft(buf[:end], spaces); len(line) > 0; line = bytes.TrimLeft(line, spaces) {
		size := bytes.IndexAny(line, spaces+`"'`)
		if size < 0 {
			size = len(line)
		}
		word := line[:size:size]
		line = line[size:]
		if !endsWord(line) {
			var ok bool
			word, line, ok = appendQuoted(word, line)
			if !ok {
				return cmd[:0], 0, errQuotes
			}
		}
		cmd = append(cmd, word)
	}
	return cmd, end + 1, nil
}

func endsWord(rest []byte) bool { return len(rest) == 0 || strings.IndexByte(spaces, rest[0]) >= 0 }

// appendQuoted appends the quoted text at the start of line to word.
func appendQuoted(word, line []byte) (longer, rest []byte, ok bool) {
	quote := line[0]
	for rest = line[1:]; len(rest) > 0; {
		c, n := rest[0], 1
		if c == quote {
			return word, rest[1:], endsWord(rest[1:])
		}
		if startsEscape(rest, quote) {
			c, n = unescape(rest)
		}
		word = append(word, c)
		rest = rest[n:]
	}
	return nil, nil, false
}

// startsEscape says whether text begins with an escape. Between single quotes, only the quote itself can be escaped.
func startsEscape(text []byte, quote byte) bool {
	if len(text) < 2 || text[0] != '\\' {
		return false
	}
	return quote == '"' || text[1] == quote
}

// unescape reads a backslash and the characters that belong to it.
func unescape(text []byte) (c byte, n int) {
	if text[1] == 'x' && len(text) >= 4 {
		if code, err := strconv.ParseUint(string(text[2:4]), 16, 8); err == nil {
			return byte(code), 4
		}
	}
	if i := strings.IndexByte("nrtba", text[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return text[1], 2
}
