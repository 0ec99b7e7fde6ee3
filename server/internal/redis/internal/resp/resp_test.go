package resp

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var commands = []struct{ sent, want string }{
	{"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n", `["GET" "\r\n"]`},
	{"*1\r\n$0\r\n\r\n", `[""]`},
	{"*0\r\n", `[]`},
	{"*-1\r\n", `[]`},
	{"\r\n", `[]`},
	{" GET \t k\n", `["GET" "k"]`},
	{`SET a"b \x41\n\"" 'it\'s\n' ""` + "\r\n", `["SET" "ab A\n\"" "it's\\n" ""]`},
	{"GET \"k\r\n", string(errQuotes)},
	{"GET 'k'k\r\n", string(errQuotes)},
	{"*x\r\n", string(errCount)},
	{"*65537\r\n", string(errCount)},
	{"*" + strings.Repeat("1", 30), string(errCount)},
	{"*1\r\n:1\r\n", "expected '$', got ':'"},
	{"*1\r\n$-1\r\n", string(errLength)},
	{"*1\r\n$2097152\r\n", string(errLength)},
	{"*1\r\n$9223372036854775807\r\n", string(errLength)},
	{"*1\r\n$1\r\nab\r\n", string(errLength)},
}

func TestParse(t *testing.T) {
	for _, c := range commands {
		cmd, n, err := Parse([]byte(c.sent+"PING\r\n"), nil)
		got := fmt.Sprintf("%q", cmd)
		if err != nil {
			got = strings.TrimPrefix(err.Error(), "Protocol error: ")
		} else {
			expect.Equal(t, "bytes read of "+c.sent, n, len(c.sent))
		}
		expect.Equal(t, "result for "+c.sent, got, c.want)
	}
	if _, _, err := Parse(make([]byte, maxInline), nil); !errors.Is(err, errInline) {
		t.Errorf("an endless line: %v", err)
	}
}

func writeEveryType(w *Writer) {
	w.Array(8)
	w.Status("O\r\nK")
	w.Error("ERR no")
	w.Map(1)
	w.String("k")
	w.Int(-1)
	w.Set(1)
	w.Null()
	w.NullArray()
	w.Double(1.5)
	w.Bool(true)
	w.Verbatim("hi")
}

var everyType = map[bool]string{
	false: "*8\r\n+O  K\r\n-ERR no\r\n*2\r\n$1\r\nk\r\n:-1\r\n*1\r\n$-1\r\n*-1\r\n$3\r\n1.5\r\n:1\r\n$2\r\nhi\r\n",
	true:  "*8\r\n+O  K\r\n-ERR no\r\n%1\r\n$1\r\nk\r\n:-1\r\n~1\r\n_\r\n_\r\n,1.5\r\n#t\r\n=6\r\ntxt:hi\r\n",
}

func TestWriter(t *testing.T) {
	for resp3, want := range everyType {
		w := Writer{RESP3: resp3}
		writeEveryType(&w)
		if string(w.Buf) != want || ReplyLen(w.Buf) != len(want) {
			t.Errorf("got %q of length %d, want %q", w.Buf, ReplyLen(w.Buf), want)
		}
	}
}

func TestParseReply(t *testing.T) {
	got, _, err := ParseReply([]byte("%2\r\n$1\r\nk\r\n*2\r\n:-7\r\n$-1\r\n+OK\r\n#t\r\n"))
	want := Reply{Type: '%', Items: []Reply{
		{Type: '$', Text: []byte("k")},
		{Type: '*', Items: []Reply{{Type: ':', Int: -7}, {Type: '$', Null: true}}},
		{Type: '+', Text: []byte("OK")},
		{Type: '#', Int: 1},
	}}
	expect.Equal(t, "error", err, nil)
	expect.Equal(t, "reply", got, want)
	tooDeep := strings.Repeat("*1\r\n", 2000) + "_\r\n"
	for _, bad := range []string{"?\r\n", ":x\r\n", "$1\r\nab\r\n", "*-2\r\n", tooDeep} {
		if _, _, err := ParseReply([]byte(bad)); err == nil {
			t.Errorf("%.20q was accepted", bad)
		}
	}
}

func TestAppendFloat(t *testing.T) {
	const numbers = "0 -0 -3 0.1 0.000001 1e-7 1.7000000001234567e+9 1700000000.25 1e+19 inf -inf"
	for want := range strings.FieldsSeq(numbers) {
		f, _ := strconv.ParseFloat(want, 64)
		if got := AppendFloat(nil, f); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNoAllocation(t *testing.T) {
	sent, args := []byte(commands[0].sent), make([][]byte, 2)
	w := Writer{RESP3: true}
	if n := testing.AllocsPerRun(10, func() {
		_, _, _ = Parse(sent, args)
		w.Buf = w.Buf[:0]
		writeEveryType(&w)
		ReplyLen(w.Buf)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzParse reads the same bytes as a command, a reply and an integer. The network may cut the bytes anywhere.
func FuzzParse(f *testing.F) {
	for _, c := range commands {
		f.Add([]byte(c.sent), uint(5))
	}
	for _, text := range []string{everyType[false], everyType[true], "-0", fmt.Sprint(int64(math.MinInt64))} {
		f.Add([]byte(text), uint(30))
	}
	f.Fuzz(func(t *testing.T, buf []byte, cut uint) {
		before := string(buf)
		if cmd, n, _ := Parse(buf, nil); n > 0 {
			if again, _, err := Parse(AppendCommand(nil, cmd...), nil); !slices.EqualFunc(cmd, again, bytes.Equal) {
				t.Errorf("%q was read again as %q, %v", cmd, again, err)
			}
			if _, n, err := Parse(buf[:cut%uint(n)], nil); n != 0 || err != nil {
				t.Errorf("a part of a command: %d, %v", n, err)
			}
		}
		if _, n, _ := ParseReply(buf); n > 0 {
			if ReplyLen(buf) != n {
				t.Errorf("ReplyLen is %d, but ParseReply took %d bytes", ReplyLen(buf), n)
			}
			if _, n, err := ParseReply(buf[:cut%uint(n)]); n != 0 || err != nil {
				t.Errorf("a part of a reply: %d, %v", n, err)
			}
		}
		want, _ := strconv.ParseInt(before, 10, 64)
		if got, ok := ParseInt(buf); ok != (fmt.Sprint(want) == before) {
			t.Errorf("ParseInt accepts %q: got %t, want %t", buf, ok, !ok)
		} else if ok {
			expect.Equal(t, "ParseInt", got, want)
		}
		if string(buf) != before {
			t.Error("the input was changed")
		}
	})
}
