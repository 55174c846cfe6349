// Splits a readable stream into two.
import { bytesOf } from "../bytes.js";
import { ByteSource, classOf } from "./byte-source.js";
import { deferred, later, upon } from "./promises.js";
import { Source } from "./source.js";

function copyOf(chunk) {
  if (chunk instanceof ArrayBuffer) return chunk.slice(0);
  return ArrayBuffer.isView(chunk) ? new (classOf(chunk))(bytesOf(chunk).slice().buffer) : chunk;
}

/** Returns the states of the branches. They share each chunk, unless they are byte streams or `copies` is set. */
export function tee(source, copies = false) {
  const isBytes = source instanceof ByteSource;
  const closed = source.lock();
  const cancelled = deferred();
  const reasons = [undefined, undefined];
  const isCancelled = [false, false];
  const pullsAgain = [false, false];
  let isReading = false;

  function ended() {
    if (!isCancelled[0] || !isCancelled[1]) cancelled.resolve(undefined);
  }

  function pull(index) {
    if (isReading) return void (pullsAgain[index] = true);
    isReading = true;
    const [current, other] = [branches[index], branches[1 - index]];
    // The buffer of a branch's reader is passed on to the source.
    const view = current.byobRequest?.view;

    function forward(chunk) {
      pullsAgain.fill(false);
      const copy = isBytes || copies ? copyOf(chunk) : chunk;
      if (view) {
        if (current.isOpen) current.respond(chunk.byteLength, chunk);
        other.enqueue(copy);
      } else {
        branches[0].enqueue(chunk);
        branches[1].enqueue(copy);
      }
      isReading = false;
      if (pullsAgain.includes(true)) pull(pullsAgain.indexOf(true));
    }

    function close(empty) {
      isReading = false;
      // `close` throws if a reader holds a partial element. Ignore that: the branch is already errored.
      for (const branch of branches) {
        try {
          branch.close();
        } catch {}
      }
      for (const branch of [current, other])
        if (branch.status === "closed" && branch.targets?.length > 0)
          branch.respond(0, branch === current ? empty : undefined);
      ended();
    }

    // The chunk waits for a microtask, so that it cannot overtake an error of the source.
    const request = { chunk: (chunk) => later(() => forward(chunk)), close, error: () => (isReading = false) };
    source.isByob = Boolean(view);
    if (view) source.readInto(view, 1, request);
    else source.read(request);
  }

  function cancel(index, reason) {
    isCancelled[index] = true;
    reasons[index] = reason;
    if (isCancelled[1 - index]) cancelled.resolve(source.cancel(reasons));
    return cancelled.promise;
  }

  /** @type {any[]} */
  const branches = [0, 1].map((index) =>
    new (isBytes ? ByteSource : Source)(
      () => void pull(index),
      (reason) => cancel(index, reason),
      isBytes ? 0 : 1,
    ).start(),
  );
  for (const branch of branches) {
    if (!source.isDisturbed) branch.length = source.length;
    branch.isFromClient = source.isFromClient;
  }
  upon(closed.promise, undefined, (error) => {
    for (const branch of branches) branch.fail(error);
    ended();
  });
  return branches;
}
