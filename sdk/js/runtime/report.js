// Formats an uncaught error for the invocation's log.
import { inspect } from "./inspect.js";

/** A failed invocation reports only the last 2 KiB of stderr, so errors are truncated to fit. */
const [LINE_MAX, LINES_MAX, ERROR_MAX] = [600, 24, 1800];

export function report(error) {
  // QuickJS throws null when it cannot allocate an error.
  if (error === null) return "out of memory, or null was thrown";
  const lines = (error instanceof Error ? inspect(error) : `Uncaught ${inspect(error)}`).split("\n");
  // Cuts a long message in the middle, to keep the stack trace.
  if (lines.length > LINES_MAX) lines.splice(LINES_MAX / 2, lines.length - LINES_MAX, "...");
  return lines
    .map((line) => line.slice(0, LINE_MAX))
    .join("\n")
    .slice(0, ERROR_MAX);
}
