// Closes the response bodies that an object's script has dropped, as the end of an invocation does in a Worker.
import { setPassive, setQuietTimeout } from "../../loop.js";
import { readAhead, waiting } from "../../operations.js";
import { stateOf } from "../../streams/readable.js";

const FIRST_CHECK_MS = 4;
/** A small body may take this long to arrive. Then its connection can be used again, and its sender is not cancelled. */
const PATIENCE_MS = 1000;

/**
 * @typedef {object} DroppedBody
 * @property {import("../../streams/source.js").Source} source
 * @property {(reason: unknown) => void} stop
 * @property {number} descriptor 0 for a body that does not read ahead.
 * @property {{ hasEnded: boolean }} [upload]
 * @property {unknown} [readersLock] Any other lock is that of a pipe or an iterator, which continues without the stream.
 */

/** @param {DroppedBody} body @param {number} waited */
function closeWhenFull(body, waited = 0) {
  const { source, descriptor } = body;
  source.onReader = undefined;
  const isOpen = descriptor ? readAhead?.has(descriptor) : source.isOpen && source.isDisturbed;
  if (!isOpen || (source.reader && source.reader !== body.readersLock)) return;
  const isArriving = waited === 0 || (waited < PATIENCE_MS && waiting.has(descriptor));
  if (isArriving || source.reads.length > 0 || (body.upload && !body.upload.hasEnded)) {
    const delay = Math.min(waited || FIRST_CHECK_MS, PATIENCE_MS);
    const timer = setQuietTimeout(() => closeWhenFull(body, waited + delay), delay);
    setPassive(timer, true);
  } else {
    body.stop(new TypeError("the response's body was dropped"));
  }
}

/** Nothing in the runtime refers to a stream but its response and its reader, so the engine frees it at once. */
const dropped = new FinalizationRegistry(closeWhenFull);
/** @type {WeakMap<object, object>} */
const streamsOfReaders = new WeakMap();

/** @type {import("../../operations.js").ObjectLoop["trackBody"]} */
export function trackBody(descriptor, stream, stop, upload) {
  /** @type {DroppedBody} */
  const body = { source: stateOf(stream), stop, descriptor, upload };
  body.source.onReader = (reader, locked) => {
    streamsOfReaders.set(reader, locked);
    body.readersLock = body.source.reader;
  };
  if (descriptor) readAhead?.set(descriptor, body);
  dropped.register(stream, body);
}
