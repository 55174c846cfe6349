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

// goroutinesBefore is their number when the latest handler began.
var goroutinesBefore int

func beginHandler() {
	if goroutinesBefore == 0 && runtime.NumGoroutine() > 1 {
		// As in a server that waits for its first request, main's goroutines get to start.
		runtime.Gosched()
	}
	goroutinesBefore = runtime.NumGoroutine()
	scheduler.Restart()
	if scheduler.Begin != nil {
		scheduler.Begin()
	}
}

// finishGoroutines waits for the work that the handler has started, and reports whether any is left. If it has to wait,
// it first calls respond.
func finishGoroutines(respond func()) (areLeft bool) {
	if scheduler.Visit == nil {
		return countGoroutines()
	}
	found := survey(libraryGrace)
	if found.isBusy && !found.isOwnBusy {
		// Those of database/sql only need a turn to end.
		runtime.Gosched()
		found = survey(libraryGrace)
	}
	if found.isBusy {
		respond()
		started := time.Now()
		for pause := time.Nanosecond; found.isBusy && timeLeft() > timeoutMargin; {
			time.Sleep(pause)
			// What main's timers have woken meanwhile would pass for a worker.
			runtime.Gosched()
			pause = min(max(2*pause, time.Millisecond), pauseMax)
			found = survey(libraryGrace - time.Since(started))
		}
	}
	if found.hasQueued {
		LogError("no goroutine has received what the handler sent to a channel of main, so it is lost")
	}
	if len(found.unfinished) > 0 {
		slices.Sort(found.unfinished)
		LogError("goroutines cannot finish within the function's timeout, so their work is lost:",
			strings.Join(slices.Compact(found.unfinished), ", "))
	}
	return found.areLeft
}

func countGoroutines() (areLeft bool) {
	if runtime.NumGoroutine() > goroutinesBefore {
		runtime.Gosched()
	}
	areLeft = runtime.NumGoroutine() > goroutinesBefore
	if areLeft && runtime.GOARCH == "wasm" {
		LogWarn("the handler has left goroutines behind, which only a module that the CLI has built waits for")
	}
	return areLeft
}

// findings describes the work that a handler has started.
type findings struct {
	areLeft, isBusy, isOwnBusy, hasQueued bool
	// unfinished names the program's own functions in goroutines that have work.
	unfinished []string
}

// survey counts a library's goroutine that waits as busy only if grace is left.
func survey(grace time.Duration) (found findings) {
	// Its worker may still be starting, or may be in another case of its select.
	found.hasQueued = scheduler.HasQueuedValues()
	found.areLeft, found.isBusy = found.hasQueued, found.hasQueued && grace > 0
	hasOwnGoroutine := false
	scheduler.Visit(func(isReady, waitsForIO bool, wakesIn int64, stack []uintptr) bool {
		g := describe(stack)
		// It only expires the connections of database/sql.
		if g.isCleaner {
			return true
		}
		found.areLeft = true
		hasOwnGoroutine = hasOwnGoroutine || g.own != ""
		var limit time.Duration
		// Timers come last. A goroutine may wait for a context, but a forgotten cancel alone is no reason to wait.
		if g.own != "" || g.isDeadline && hasOwnGoroutine {
			limit = timeLeft() - timeoutMargin
		} else if g.isOfLibrary {
			limit = grace
		}
		// A call may wait for a reply that another goroutine reads.
		waitsForIO = waitsForIO || g.waitsInCall && scheduler.AnyWaitsForIO()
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

// goroutine is what a stack tells.
type goroutine struct {
	// own is the innermost of the program's own functions.
	own string
	// isOfLibrary is false if it has only functions of the standard library and the SDK.
	isOfLibrary bool
	// waitsInCall is true if the program's function waits in that of a library, and not for a channel or a lock of its own.
	waitsInCall  bool
	sendsRequest bool
	isCleaner    bool
	// isDeadline is true for the timer of a context.
	isDeadline bool
}

func describe(stack []uintptr) (g goroutine) {
	hasPassedLibrary := false
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		name := frame.Function
		root, _, hasPath := strings.Cut(name, "/")
		switch {
		case strings.HasPrefix(name, "runtime.") || strings.HasPrefix(name, "sync.") || root == "internal":
		case root == "database":
			// This is the common case, which needs no build information.
			hasPassedLibrary = true
			g.isCleaner = g.isCleaner || strings.HasPrefix(name, "database/sql.(*DB).startCleaner")
		case isOwnFunction(name):
			if g.own == "" {
				g.own, g.waitsInCall = name, hasPassedLibrary
			}
		default:
			hasPassedLibrary = true
			// The path of a file has its module's version, except in a workspace.
			isInModule := strings.Contains(frame.File, "@") || hasPath && strings.Contains(root, ".")
			g.isOfLibrary = g.isOfLibrary || isInModule && !strings.HasPrefix(name, "orama/fn")
			g.sendsRequest = g.sendsRequest || name == "net/http.(*Client).do"
			g.isDeadline = len(stack) == 1 && strings.HasPrefix(name, "context.WithDeadline")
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
