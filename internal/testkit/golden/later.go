package golden

import (
	"bytes"
	"slices"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"

	"github.com/jatah-io/jatah/internal/lib/wire"
)

// token is a group, a plain value, or the length of a list or map.
type token struct {
	raw     []byte
	inner   []token // of a group, or of a blob that consists of groups
	isGroup bool
}

// parse splits a message into tokens. It returns false if the bytes are in another format.
func parse(b []byte) (tokens []token, ok bool) {
	for len(b) > 0 {
		t, ok := first(b)
		if !ok {
			return nil, false
		}
		tokens = append(tokens, t)
		b = b[len(t.raw):]
	}
	return tokens, true
}

func first(b []byte) (t token, ok bool) {
	if fields, rest, isGroup := wire.CutGroup(b); isGroup {
		inner, ok := parse(fields)
		return token{raw: b[:len(b)-len(rest)], inner: inner, isGroup: true}, ok
	}
	src := bytes.NewReader(b)
	d := msgpack.NewDecoder(src)
	var err error
	switch c := b[0]; {
	case isList(c):
		_, err = d.DecodeArrayLen()
	case msgpcode.IsFixedMap(c), c == msgpcode.Map16, c == msgpcode.Map32:
		_, err = d.DecodeMapLen()
	case msgpcode.IsBin(c):
		var blob []byte
		blob, err = d.DecodeBytes()
		t.inner = groupsIn(blob)
	default:
		err = d.Skip()
	}
	t.raw = b[:len(b)-src.Len()]
	return t, err == nil
}

func isList(c byte) bool {
	return msgpcode.IsFixedArray(c) || c == msgpcode.Array16 || c == msgpcode.Array32
}

// groupsIn returns the tokens of a blob that is a row or a list of groups, and otherwise nil.
func groupsIn(blob []byte) []token {
	if bytes.IndexByte(blob[:min(len(blob), 6)], wire.GroupCode) < 0 { // the length of a list has up to 5 bytes
		return nil
	}
	tokens, _ := parse(blob)
	for i, t := range tokens {
		beginsList := i == 0 && isList(t.raw[0])
		if !t.isGroup && !beginsList {
			return nil
		}
	}
	return tokens
}

// Later returns a message as a later version may write it: each group has more fields, also inside of lists and blobs.
// Bytes in another format stay as they are.
func Later(b []byte) []byte {
	tokens, ok := parse(b)
	if !ok {
		return b
	}
	var w wire.Writer
	writeLater(&w, tokens)
	return w.Bytes()
}

func writeLater(w *wire.Writer, tokens []token) {
	for _, t := range tokens {
		switch {
		case t.isGroup:
			group := w.Begin()
			writeLater(w, t.inner)
			w.Raw(laterFields)
			w.End(group)
		case t.inner != nil:
			var blob wire.Writer
			writeLater(&blob, t.inner)
			w.Blob(blob.Bytes())
		default:
			w.Raw(t.raw)
		}
	}
}

// laterFields are a group with a text, and a number.
var laterFields = append(wire.Marshal(struct{ Text string }{"new"}), 99)

// extends reports whether now has the fields of old, and possibly more at the ends of its groups.
func extends(now, old []byte) bool {
	nowTokens, _ := parse(now)
	oldTokens, ok := parse(old)
	if !ok {
		return bytes.Equal(now, old)
	}
	return slices.EqualFunc(nowTokens, oldTokens, token.extends)
}

func (t token) extends(old token) bool {
	switch {
	case t.isGroup && old.isGroup:
		shared := min(len(t.inner), len(old.inner))
		return slices.EqualFunc(t.inner[:shared], old.inner, token.extends)
	case t.isGroup || old.inner == nil:
		return bytes.Equal(t.raw, old.raw)
	}
	return !old.isGroup && slices.EqualFunc(t.inner, old.inner, token.extends)
}
