// Package fnslog sends the records of log/slog to the invocation's log, with their levels:
//
//	func init() { slog.SetDefault(slog.New(fnslog.NewHandler(slog.LevelInfo))) }
package fnslog

import (
	"log/slog"
	"strings"

	"orama/fn"
)

// NewHandler returns a handler for records of this level and above. It writes key=value pairs.
func NewHandler(level slog.Leveler) slog.Handler {
	return slog.NewTextHandler(writer{}, &slog.HandlerOptions{Level: level})
}

// The text handler writes each record in one call, starting with its time and level.
type writer struct{}

func (writer) Write(record []byte) (int, error) {
	_, line, _ := strings.Cut(strings.TrimSuffix(string(record), "\n"), "level=")
	level, line, _ := strings.Cut(line, " ")
	switch {
	case strings.HasPrefix(level, "ERROR"):
		fn.LogError(line)
	case strings.HasPrefix(level, "WARN"):
		fn.LogWarn(line)
	default:
		fn.Log(line)
	}
	return len(record), nil
}
