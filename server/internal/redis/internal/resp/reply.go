package resp

import "bytes"

// maxDepth bounds the recursion of ParseReply.
const maxDepth = 1024

// Reply is a parsed reply.
type Reply struct {
	Type  byte    // the first byte: one of + - : $ * in RESP2, and also _ # , ( = ! % ~ > in RESP3
	Int   int64   // an integer, or a boolean as 1 or 0
	Text  []byte  // a status, error, string, double or big number; a verbatim string keeps its prefix "txt:"
	Null  bool    // a missing string or array
	Items []Reply // an array or a set; the keys and values of a map take turns
}

// ParseReply reads the first reply of buf, which took n bytes. n is 0 if the reply is incomplete.
// The texts of the reply point into buf.
func ParseReply(buf []byte) (r Reply, n int, err error) {
	// Memory is allocated only for items that have arrived.
	n, err = measure(buf)
	if n == 0 {
		return Reply{}, 0, err
	}
	return build(buf, 0)
}

// ReplyLen returns the length of the first reply of buf in bytes, or 0 if that reply is incomplete or malformed.
// It does not allocate.
func ReplyLen(buf []byte) int {
	n, _ := measure(buf)
	return n
}

// measure returns the length of the first reply, or 0 if it is incomplete or malformed.
func measure(buf []byte) (n int, err error) {
	var r Reply
	for missing := 1; missing > 0; missing-- {
		items, used, err := r.readHead(buf[n:])
		if used == 0 || missing > len(buf) {
			return 0, err
		}
		n += used
		missing += items
	}
	return n, nil
}

// build reads a reply that measure has accepted.
func build(buf []byte, depth int) (r Reply, n int, err error) {
	if depth > maxDepth {
		return Reply{}, 0, errReply
	}
	items, n, _ := r.readHead(buf)
	if items > 0 {
		r.Items = make([]Reply, items)
	}
	for i := range r.Items {
		var used int
		r.Items[i], used, err = build(buf[n:], depth+1)
		if err != nil {
			return Reply{}, 0, err
		}
		n += used
	}
	return r, n, nil
}

// readHead reads a reply without its items, and says how many items follow.
func (r *Reply) readHead(buf []byte) (items, n int, err error) {
	n = bytes.IndexByte(buf, '\n') + 1
	if n == 0 {
		return 0, 0, nil
	}
	if n < 3 || buf[n-2] != '\r' {
		return 0, 0, errReply
	}
	r.Type = buf[0]
	line := buf[1 : n-2 : n-2]
	ok := true
	switch r.Type {
	case '+', '-', ',', '(':
		r.Text = line
	case '_':
		r.Null = true
	case '#':
		if string(line) == "t" {
			r.Int = 1
		}
	case ':':
		r.Int, ok = ParseInt(line)
	case '$', '=', '!', '*', '%', '~', '>':
		return r.readSized(buf)
	default:
		ok = false
	}
	if !ok {
		return 0, 0, errReply
	}
	return 0, n, nil
}

// readSized is readHead for the types that begin with their size.
func (r *Reply) readSized(buf []byte) (items, n int, err error) {
	size, n, ok := header(buf)
	switch {
	case !ok || size < -1:
		return 0, 0, errReply
	case size == -1:
		r.Null = true
		return 0, n, nil
	case size > int64(len(buf)):
		return 0, 0, nil
	case r.Type == '%':
		return 2 * int(size), n, nil
	case r.Type == '*' || r.Type == '~' || r.Type == '>':
		return int(size), n, nil
	}
	end := n + int(size)
	if end+2 > len(buf) {
		return 0, 0, nil
	}
	if string(buf[end:end+2]) != "\r\n" {
		return 0, 0, errReply
	}
	r.Text = buf[n:end:end]
	return 0, end + 2, nil
}
