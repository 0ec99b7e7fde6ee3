package resp

import (
	"bytes"
	"math"
	"strconv"
)

// Writer appends replies to Buf. The zero value writes RESP2. A Writer is not safe for concurrent use.
type Writer struct {
	Buf   []byte
	RESP3 bool
}

// AppendCommand appends a command to b, as an array of strings.
func AppendCommand(b []byte, args ...[]byte) []byte {
	w := Writer{Buf: b}
	w.Array(len(args))
	for _, arg := range args {
		w.Bulk(arg)
	}
	return w.Buf
}

// Status writes a short text such as "OK". Line breaks become spaces.
func (w *Writer) Status(text string) { w.line('+', text) }

// Error writes an error. The text begins with a code such as "ERR". Line breaks become spaces.
func (w *Writer) Error(text string) { w.line('-', text) }

// Int writes an integer.
func (w *Writer) Int(n int64) { w.header(':', n) }

// Bulk writes a string of any bytes. nil is the empty string.
func (w *Writer) Bulk(b []byte) { bulk(w, '$', b) }

// String is like Bulk.
func (w *Writer) String(s string) { bulk(w, '$', s) }

// Null writes a missing string.
func (w *Writer) Null() { w.either("$-1\r\n", "_\r\n") }

// NullArray writes a missing array.
func (w *Writer) NullArray() { w.either("*-1\r\n", "_\r\n") }

// Array says that n replies follow.
func (w *Writer) Array(n int) { w.header('*', int64(n)) }

// Map says that n pairs of a key and a value follow. RESP2 has a flat array instead.
func (w *Writer) Map(n int) {
	if w.RESP3 {
		w.header('%', int64(n))
	} else {
		w.Array(2 * n)
	}
}

// Set says that n replies without an order follow. RESP2 has an array instead.
func (w *Writer) Set(n int) {
	if w.RESP3 {
		w.header('~', int64(n))
	} else {
		w.Array(n)
	}
}

// Double writes a floating-point number. RESP2 has a string instead.
func (w *Writer) Double(f float64) { w.Decimal(AppendFloat(make([]byte, 0, 32), f)) }

// Decimal is like Double, for a number that the caller has formatted.
func (w *Writer) Decimal(digits []byte) {
	if w.RESP3 {
		w.line(',', string(digits))
	} else {
		w.Bulk(digits)
	}
}

// Bool writes a boolean. RESP2 has 1 or 0 instead.
func (w *Writer) Bool(b bool) {
	if b {
		w.either(":1\r\n", "#t\r\n")
	} else {
		w.either(":0\r\n", "#f\r\n")
	}
}

// Verbatim writes a text that people read, such as the reply to INFO. RESP2 has a string instead.
func (w *Writer) Verbatim(text string) {
	if w.RESP3 {
		bulk(w, '=', "txt:"+text)
	} else {
		w.String(text)
	}
}

func (w *Writer) either(resp2, resp3 string) {
	if w.RESP3 {
		w.Buf = append(w.Buf, resp3...)
	} else {
		w.Buf = append(w.Buf, resp2...)
	}
}

func (w *Writer) header(kind byte, n int64) {
	if 0 <= n && n <= 9 { // most lengths are so short
		w.Buf = append(w.Buf, kind, '0'+byte(n), '\r', '\n')
		return
	}
	b := strconv.AppendInt(append(w.Buf, kind), n, 10)
	b = append(b, "\r\n"...)
	w.Buf = b
}

func (w *Writer) line(kind byte, text string) {
	b := w.Buf
	b = append(b, kind)
	for _, c := range []byte(text) {
		if c == '\r' || c == '\n' {
			c = ' '
		}
		b = append(b, c)
	}
	b = append(b, "\r\n"...)
	w.Buf = b
}

func bulk[T string | []byte](w *Writer, kind byte, text T) {
	w.header(kind, int64(len(text)))
	w.Buf = append(append(w.Buf, text...), "\r\n"...)
}

// AppendFloat appends the shortest digits that read as f again. It uses an exponent where Redis uses one.
func AppendFloat(b []byte, f float64) []byte {
	switch {
	case math.IsNaN(f):
		return append(b, "nan"...)
	case math.IsInf(f, 1):
		return append(b, "inf"...)
	case math.IsInf(f, -1):
		return append(b, "-inf"...)
	case f != 0 && f == math.Trunc(f) && math.Abs(f) <= 1<<62:
		return strconv.AppendInt(b, int64(f), 10)
	}
	mantissa, power, _ := bytes.Cut(strconv.AppendFloat(make([]byte, 0, 32), f, 'e', -1, 64), []byte("e"))
	_, fraction, _ := bytes.Cut(mantissa, []byte("."))
	first, _ := strconv.Atoi(string(power)) // the powers of ten of the first and the last digit
	last := first - len(fraction)
	endsNearThePoint := -7 < last && last < 8
	beginsNearThePoint := -4 < first && first < 4
	if endsNearThePoint || beginsNearThePoint {
		return strconv.AppendFloat(b, f, 'f', -1, 64)
	}
	b = append(append(b, mantissa...), 'e', power[0])
	return append(b, bytes.TrimLeft(power[1:], "0")...)
}
