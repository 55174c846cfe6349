package fn

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf8"
	"unsafe"
)

// jsonReader is a fast parser for the platform's responses; encoding/json would take longer than most handlers. It does
// not validate: commas and colons count as spaces. Returned strings point into the data, so do not modify it.
type jsonReader struct {
	data []byte
	at   int
	// broken is true if the data ended early, or a value had an unexpected type.
	broken bool
}

// peek returns the first byte of the next token, or 0 at the end.
func (r *jsonReader) peek() byte {
	for ; r.at < len(r.data); r.at++ {
		if c := r.data[r.at]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
	r.broken = true
	return 0
}

// enter consumes the opening bracket of an array or object. Any other value is skipped, and sets broken unless it is
// null.
func (r *jsonReader) enter(bracket byte) bool {
	if r.peek() == bracket {
		r.at++
		return true
	}
	if string(r.raw()) != "null" {
		r.broken = true
	}
	return false
}

// more reports whether the array or object has another element. If not, it consumes the closing bracket.
func (r *jsonReader) more() bool {
	c := r.peek()
	if c == ']' || c == '}' {
		r.at++
		return false
	}
	return !r.broken
}

// raw returns the next value as it is written.
func (r *jsonReader) raw() []byte {
	first := r.peek()
	data, start, at := r.data, r.at, r.at
	if first != '"' && first != '[' && first != '{' {
		for at < len(data) && data[at] > ' ' && data[at] != ',' && data[at] != ']' && data[at] != '}' {
			at++
		}
		r.at, r.broken = at, r.broken || at == start
		return data[start:at]
	}
	for depth := 0; at < len(data); at++ {
		switch data[at] {
		case '"':
			for at++; at < len(data) && data[at] != '"'; at++ {
				if data[at] == '\\' {
					at++
				}
			}
		case '[', '{':
			depth++
		case ']', '}':
			depth--
		}
		if depth == 0 && at < len(data) {
			r.at = at + 1
			return data[start:r.at]
		}
	}
	r.at, r.broken = len(data), true
	return nil
}

// text returns the next string, or "" for null.
func (r *jsonReader) text() string {
	quoted := r.raw()
	if len(quoted) < 2 || quoted[0] != '"' {
		r.broken = r.broken || string(quoted) != "null"
		return ""
	}
	if bytes.IndexByte(quoted, '\\') < 0 {
		return view(quoted[1 : len(quoted)-1])
	}
	// Go's escapes include those of JSON, except for \/ and surrogate pairs.
	if text, err := strconv.Unquote(view(quoted)); err == nil {
		return text
	}
	var text string
	r.broken = json.Unmarshal(quoted, &text) != nil || r.broken
	return text
}

// integer returns the next number, or 0 for null.
func (r *jsonReader) integer() int64 {
	digits := view(r.raw())
	number, err := strconv.ParseInt(digits, 10, 64)
	r.broken = r.broken || err != nil && digits != "null"
	return number
}

// view returns bytes as a string without copying them.
func view(data []byte) string { return unsafe.String(unsafe.SliceData(data), len(data)) }

// appendQuoted appends a JSON string. As in encoding/json, each byte that is not UTF-8 becomes U+FFFD.
func appendQuoted(out []byte, text string) []byte {
	if !utf8.ValidString(text) {
		text = string([]rune(text))
	}
	const hex = "0123456789abcdef"
	out = append(out, '"')
	start := 0
	for i := 0; i < len(text); i++ {
		if c := text[i]; c < ' ' {
			out, start = append(append(out, text[start:i]...), '\\', 'u', '0', '0', hex[c>>4], hex[c&15]), i+1
		} else if c == '"' || c == '\\' {
			out, start = append(append(out, text[start:i]...), '\\'), i
		}
	}
	return append(append(out, text[start:]...), '"')
}

// appendComma appends a comma, unless an array or object has just begun.
func appendComma(out []byte) []byte {
	if last := out[len(out)-1]; last == '[' || last == '{' {
		return out
	}
	return append(out, ',')
}
