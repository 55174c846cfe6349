// Closes the response bodies that an object's script has dropped, as the end of an invocation does in a Worker.
import { setPassive, setQuietTimeout } from "../../loop.js";
import { readAhead, waiting } from "../../operations.js";
import { stateOf } from "../../streams/readable.js";

const FIRST_CHECK_MS = 4;
/** A small body may take this long to arrive. Then its connection can be used again, and its sender is not cancelled. */
const PATIENCE_MS = 1000;

/** @typedef {{ descriptor: number, upload?: { hasEnded: boolean } }} DroppedBody */

/** @param {DroppedBody} body @param {number} waited */
function closeWhenFull(body, waited = 0) {
  const entry = readAhead?.get(body.descriptor);
  if (!entry || entry.source.reader) return;
  const isArriving = waited === 0 || (waited < PATIENCE_MS && waiting.has(body.descriptor));
  if (isArriving || (body.upload && !body.upload.hasEnded)) {
    const delay = Math.min(waited || FIRST_CHECK_MS, PATIENCE_MS);
    const timer = setQuietTimeout(() => closeWhenFull(body, waited + delay), delay);
    setPassive(timer, true);
  } else {
    entry.stop(new TypeError("the response's body was dropped"));
  }
}

/** Nothing in the runtime refers to a stream but its response, so the engine frees it at once. */
const dropped = new FinalizationRegistry(closeWhenFull);

/** @type {import("../../operations.js").ObjectLoop["trackBody"]} */
export function trackBody(descriptor, stream, stop, upload) {
  readAhead?.set(descriptor, { source: stateOf(stream), stop });
  dropped.register(stream, { descriptor, upload });
}
