//go:build !tinygo

package fn

import (
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"orama/fn/internal/scheduler"
)

const (
	// A library's goroutine that waits may be delivering something, or may watch an idle connection.
	libraryGrace = 2 * time.Second
	// Waiting ends this long before the timeout, which would replace the handler's own error.
	timeoutMargin = 50 * time.Millisecond
	pauseMax      = 32 * time.Millisecond
)

// goroutines describes those that exist before a handler runs.
type goroutines struct {
	count  int
	newest uint64
}

func beforeHandler() goroutines {
	scheduler.Restart()
	if scheduler.Begin == nil {
		return goroutines{count: runtime.NumGoroutine()}
	}
	return goroutines{newest: scheduler.Begin()}
}

// finish waits for the goroutines that the handler has started, and reports whether any is left. If one has work, it
// first calls respond.
func (before goroutines) finish(respond func()) (areLeft bool) {
	if scheduler.Visit == nil {
		return before.finishWithoutList()
	}
	found := before.survey(libraryGrace)
	if found.isBusy && !found.isOwnBusy {
		// Those of database/sql only need a turn to end.
		runtime.Gosched()
		found = before.survey(libraryGrace)
	}
	if found.isBusy {
		respond()
		started := time.Now()
		for pause := time.Nanosecond; found.isBusy && timeLeft() > timeoutMargin; {
			time.Sleep(pause)
			pause = min(max(2*pause, time.Millisecond), pauseMax)
			found = before.survey(libraryGrace - time.Since(started))
		}
	}
	if len(found.unfinished) > 0 {
		slices.Sort(found.unfinished)
		LogWarn("goroutines cannot finish within the function's timeout, so their work is lost:",
			strings.Join(slices.Compact(found.unfinished), ", "))
	}
	return found.areLeft
}

func (before goroutines) finishWithoutList() (areLeft bool) {
	if runtime.NumGoroutine() > before.count {
		runtime.Gosched()
	}
	areLeft = runtime.NumGoroutine() > before.count
	if areLeft && runtime.GOARCH == "wasm" {
		LogWarn("the handler has left goroutines behind, which only a module that the CLI has built waits for")
	}
	return areLeft
}

// findings describes the goroutines that a handler has started.
type findings struct {
	areLeft, isBusy, isOwnBusy bool
	// unfinished names the program's own functions in goroutines that have work.
	unfinished []string
}

// survey counts a library's goroutine that waits as busy only if grace is left.
func (before goroutines) survey(grace time.Duration) (found findings) {
	scheduler.Visit(before.newest, func(isReady, waitsForIO bool, wakesIn int64, stack []uintptr) bool {
		g := describe(stack)
		if g.isHarmless {
			return true
		}
		found.areLeft = true
		limit := grace
		if g.own != "" {
			limit = timeLeft() - timeoutMargin
		} else if !g.isOfLibrary {
			limit = 0
		}
		// A call may wait for a reply that another goroutine reads.
		waitsForIO = waitsForIO || g.waitsInCall && anyWaitsForIO()
		wakesInTime := wakesIn >= 0 && time.Duration(wakesIn) < limit
		isBusy := isReady || g.sendsRequest || waitsForIO && limit > 0 || wakesInTime
		found.isBusy = found.isBusy || isBusy
		if g.own != "" && (isBusy || waitsForIO || wakesIn >= 0) {
			found.unfinished = append(found.unfinished, g.own)
			found.isOwnBusy = found.isOwnBusy || isBusy
		}
		return !found.isOwnBusy
	})
	return found
}

func anyWaitsForIO() (found bool) {
	scheduler.Visit(0, func(_, waitsForIO bool, _ int64, _ []uintptr) bool {
		found = waitsForIO
		return !found
	})
	return found
}

// goroutine is what a stack tells.
type goroutine struct {
	// own is the outermost of the program's own functions, which is usually its creator.
	own string
	// isOfLibrary is false if it has only functions of the standard library and the SDK.
	isOfLibrary bool
	// waitsInCall is true if the program's function waits in that of a library, and not for a channel or a lock of its own.
	waitsInCall  bool
	sendsRequest bool
	// isHarmless is true if it only expires a context or the connections of database/sql.
	isHarmless bool
}

func describe(stack []uintptr) (g goroutine) {
	hasPassedLibrary := false
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		name := frame.Function
		root, _, hasPath := strings.Cut(name, "/")
		switch {
		case isOwnFunction(name):
			g.waitsInCall = g.waitsInCall || g.own == "" && hasPassedLibrary
			g.own = name
		case strings.HasPrefix(name, "runtime.") || strings.HasPrefix(name, "sync.") || root == "internal":
		default:
			hasPassedLibrary = true
			g.isOfLibrary = g.isOfLibrary || hasPath && strings.Contains(root, ".")
			g.sendsRequest = g.sendsRequest || name == "net/http.(*Client).do"
			g.isHarmless = g.isHarmless || strings.HasPrefix(name, "database/sql.(*DB).startCleaner") ||
				len(stack) == 1 && strings.HasPrefix(name, "context.WithDeadline")
		}
	}
	return g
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

func timeLeft() time.Duration { return time.Duration(getTimeLeft()) * time.Microsecond }
