//go:build !tinygo

package fn

import (
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

const tracesMaxBytes = 16 << 10

// goroutines describes the goroutines at one moment.
type goroutines struct {
	total int
	// ofSQL counts those of database/sql, which starts one for each query with a context.
	ofSQL int
	// cleaners counts those of them that expire connections. One starts with the first query, and holds no caller's data.
	cleaners int
	// unfinished names the program's own functions in goroutines that have not started, sleep or wait for a request. One
	// that waits for a channel or a lock may be idle, or about to return.
	unfinished []string
}

// haveLeaked reports whether the handler has left goroutines behind, and warns if their work is lost.
func (before goroutines) haveLeaked() bool {
	if runtime.NumGoroutine() <= before.total {
		return false
	}
	now := listGoroutines()
	if len(now.unfinished) > len(before.unfinished) {
		LogWarn("the handler returned before its goroutines finished, so their work is lost:",
			strings.Join(slices.Compact(now.unfinished), ", ")+". Wait for them, or use fn.InvokeAsyncJSON")
	} else if now.total-now.ofSQL <= before.total-before.ofSQL {
		// Those of closed rows only need a turn to end.
		runtime.Gosched()
	}
	return runtime.NumGoroutine()-now.cleaners > before.total-before.cleaners
}

func listGoroutines() goroutines {
	all := goroutines{total: runtime.NumGoroutine()}
	if all.total == 1 {
		return all
	}
	// Unlike a profile, this text names a goroutine that has not started. The first one is the caller.
	text := make([]byte, tracesMaxBytes)
	for _, trace := range strings.Split(view(text[:runtime.Stack(text, true)]), "\n\n")[1:] {
		_, creator, _ := strings.Cut(trace, "\ncreated by ")
		if strings.HasPrefix(creator, "database/sql.") {
			all.ofSQL++
			if strings.HasPrefix(creator, "database/sql.(*DB).startCleaner") {
				all.cleaners++
			}
		} else if lines := strings.Split(trace, "\n"); hasWorkLeft(lines) {
			if name := ownFunction(lines); name != "" {
				all.unfinished = append(all.unfinished, name)
			}
		}
	}
	return all
}

// A trace has its state in the first line, and then two lines for each function: its name and its position.
func hasWorkLeft(trace []string) bool {
	if strings.Contains(trace[0], "[sleep") || strings.Contains(trace[0], "[IO wait") {
		return true
	}
	// Only an inlined function, and one that has not begun, have a position without an offset.
	return len(trace) > 2 && !strings.HasSuffix(trace[1], "(...)") && !strings.Contains(trace[2], " +0x")
}

// ownFunction returns the outermost of the program's own functions in a trace, which is usually its creator.
func ownFunction(trace []string) (name string) {
	for i := 1; i < len(trace); i += 2 {
		line, _, _ := strings.Cut(strings.TrimPrefix(trace[i], "created by "), " in goroutine ")
		if isOwnFunction(line) {
			name = line
			if strings.HasSuffix(line, ")") {
				name = line[:strings.LastIndexByte(line, '(')]
			}
		}
	}
	return name
}

// mainModule is the path of the program's module, once it has been read.
var mainModule *string

func isOwnFunction(name string) bool {
	if strings.HasPrefix(name, "main.") {
		return true
	}
	if mainModule == nil {
		mainModule = new(string)
		if info, ok := debug.ReadBuildInfo(); ok {
			*mainModule = info.Main.Path
		}
	}
	rest, isInModule := strings.CutPrefix(name, *mainModule)
	return isInModule && (strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, "."))
}
