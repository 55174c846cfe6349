package fnsql

import (
	"database/sql/driver"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orama/fn"
)

// bind puts named arguments into the order in which SQLite numbers the parameters, since the node knows no names.
func bind(query string, args []driver.NamedValue) (fn.Statement, error) {
	values := make([]any, len(args))
	hasNames := false
	for i, arg := range args {
		values[i] = arg.Value
		hasNames = hasNames || arg.Name != ""
	}
	if !hasNames {
		return fn.SQL(query, values...), nil
	}
	names := parameterNames(query)
	ordered := make([]any, len(names))
	isUsed := make([]bool, len(args))
	for index, name := range names {
		position := argumentFor(name, index, args)
		if position < 0 || position >= len(args) {
			return fn.Statement{}, fmt.Errorf("fnsql: there is no argument for parameter %d (%s)", index+1, name)
		}
		ordered[index] = values[position]
		isUsed[position] = true
	}
	if unused := slices.Index(isUsed, false); unused >= 0 {
		return fn.Statement{}, fmt.Errorf("fnsql: no parameter takes argument %d", unused+1)
	}
	return fn.SQL(query, ordered...), nil
}

// argumentFor returns the position of a parameter's argument, or -1.
func argumentFor(name string, index int, args []driver.NamedValue) int {
	if name != "?" {
		return slices.IndexFunc(args, func(arg driver.NamedValue) bool { return arg.Name == name[1:] })
	}
	if index < len(args) && args[index].Name != "" {
		return -1
	}
	return index
}

// SQLite rejects a parameter with a higher number.
const parameterMax = 32766

// parameterNames lists a statement's parameters by their numbers. One without a name is "?".
func parameterNames(query string) (names []string) {
	isKnown := map[string]bool{}
	for rest := query; rest != ""; {
		token := rest[:tokenLength(rest)]
		rest = rest[len(token):]
		number, notNumbered := strconv.Atoi(token[1:])
		switch {
		case token == "?":
			names = append(names, token)
		case strings.Contains("?:@$", token[:1]) && notNumbered == nil:
			for len(names) < min(number, parameterMax) {
				names = append(names, "?")
			}
		case len(token) > 1 && strings.Contains(":@$", token[:1]) && !isKnown[token]:
			isKnown[token] = true
			names = append(names, token)
		}
	}
	return names
}

// tokenLength measures the parameter, word, quoted text, comment or other character with which the text begins.
func tokenLength(text string) int {
	for _, pair := range [][2]string{{"'", "'"}, {`"`, `"`}, {"`", "`"}, {"[", "]"}, {"--", "\n"}, {"/*", "*/"}} {
		if inside, isOpen := strings.CutPrefix(text, pair[0]); isOpen {
			_, after, _ := strings.Cut(inside, pair[1])
			return len(text) - len(after)
		}
	}
	continues := isWordByte
	if text[0] == '?' {
		continues = isDigit
	} else if text[0] != ':' && text[0] != '@' && !isWordByte(text[0]) {
		return 1
	}
	length := 1
	for length < len(text) && continues(text[length]) {
		length++
	}
	return length
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isWordByte(c byte) bool {
	return isDigit(c) || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c == '$' || c >= 0x80
}
