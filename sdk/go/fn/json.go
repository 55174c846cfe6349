package fn

import (
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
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
			for at = plainEnd(data, at+1); at < len(data) && data[at] != '"'; {
				at = plainEnd(data, at+2)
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

// plainEnd returns the position of the next quote or backslash, or one beyond the data. It reads eight bytes at once.
func plainEnd(data []byte, at int) int {
	const ones = ^uint64(0) / 255
	for ; at+8 <= len(data); at += 8 {
		word := *(*uint64)(unsafe.Pointer(&data[at]))
		quotes, backslashes := word^(ones*'"'), word^(ones*'\\')
		if ((quotes-ones)&^quotes|(backslashes-ones)&^backslashes)&(ones*0x80) != 0 {
			break
		}
	}
	for at < len(data) && data[at] != '"' && data[at] != '\\' {
		at++
	}
	return at
}

// text returns the next string, or "" for null.
func (r *jsonReader) text() string { return r.readText(false) }

// ownText is like text, but keeping its result does not keep the data in memory.
func (r *jsonReader) ownText() string { return r.readText(true) }

func (r *jsonReader) readText(mustCopy bool) string {
	if r.peek() != '"' {
		r.broken = string(r.raw()) != "null" || r.broken
		return ""
	}
	data, start := r.data, r.at+1
	end := plainEnd(data, start)
	if end < len(data) && data[end] == '"' {
		r.at = end + 1
		if mustCopy {
			return string(data[start:end])
		}
		return view(data[start:end])
	}
	quoted := r.raw()
	if r.broken {
		return ""
	}
	text, isValid := unescape(quoted[1 : len(quoted)-1])
	r.broken = !isValid
	return text
}

// unescape decodes the content of a string, in which a character follows each backslash.
func unescape(data []byte) (_ string, isValid bool) {
	out := make([]byte, len(data))
	length := 0
	for at := 0; at < len(data); length++ {
		c := data[at]
		if at++; c == '\\' {
			c = data[at]
			if at++; c == 'u' {
				char, size := escapedRune(data[at:])
				if size == 0 {
					return "", false
				}
				at, length = at+size, length+utf8.EncodeRune(out[length:], char)-1
				continue
			} else if c >= 'b' {
				control := strings.IndexByte("bfnrt", c)
				if control < 0 {
					return "", false
				}
				c = "\b\f\n\r\t"[control]
			}
		}
		out[length] = c
	}
	return view(out[:length]), true
}

// escapedRune decodes what follows \u, with the second half of a surrogate pair. size is 0 if it is invalid.
func escapedRune(data []byte) (char rune, size int) {
	unit := func(at int) rune {
		if len(data) >= at+4 {
			if number, err := strconv.ParseUint(view(data[at:at+4]), 16, 16); err == nil {
				return rune(number)
			}
		}
		return -1
	}
	if char = unit(0); char < 0 {
		return 0, 0
	}
	if utf16.IsSurrogate(char) && strings.HasPrefix(view(data[4:]), `\u`) {
		if pair := utf16.DecodeRune(char, unit(6)); pair != utf8.RuneError {
			return pair, 10
		}
	}
	return char, 4
}

// lists returns the next object, whose values are lists of strings.
func (r *jsonReader) lists() map[string][]string {
	lists := map[string][]string{}
	for ok := r.enter('{'); ok && r.more(); {
		name, values := r.text(), []string{}
		for ok := r.enter('['); ok && r.more(); {
			values = append(values, r.text())
		}
		lists[name] = values
	}
	return lists
}

// decimal consumes the next value if it is a number of at most 15 digits without an exponent. Such a number is exactly
// digits / scale, also as a float64.
func (r *jsonReader) decimal() (digits, scale int64, ok bool) {
	isNegative := r.peek() == '-'
	data, start := r.data, r.at
	if isNegative {
		start++
	}
	at := start
	for ; at < len(data) && at < start+15; at++ {
		if c := data[at]; c-'0' <= 9 {
			digits, scale = 10*digits+int64(c-'0'), 10*scale
		} else if c == '.' {
			scale = 1
		} else {
			break
		}
	}
	// An integer has no negative zero.
	if at == start || at == len(data) || data[at] != ',' && data[at] != ']' && data[at] != '}' || isNegative && digits == 0 {
		return 0, 0, false
	}
	if r.at = at; isNegative {
		digits = -digits
	}
	return digits, max(scale, 1), true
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

func appendBase64(out, data []byte) []byte {
	start, length := len(out), base64.StdEncoding.EncodedLen(len(data))
	out = slices.Grow(out, length)[:start+length]
	base64.StdEncoding.Encode(out[start:], data)
	return out
}

// appendComma appends a comma, unless an array or object has just begun.
func appendComma(out []byte) []byte {
	if last := out[len(out)-1]; last == '[' || last == '{' {
		return out
	}
	return append(out, ',')
}
