// The state of a readable byte stream, and its controller. A reader can bring its own buffer (BYOB) to be filled.
import { tag } from "../bytes.js";
import { byteCount, internal, invalidState } from "./arguments.js";
import { Source } from "./source.js";

/** The constructor of a view's built-in class. */
export const classOf = (view) => (view instanceof DataView ? DataView : globalThis[view[Symbol.toStringTag]]);
const unfilled = (target) =>
  new Uint8Array(target.buffer, target.offset + target.filled, target.length - target.filled);

/** The view that a read returns. */
const filledView = ({ View, buffer, offset, filled, unit }) => new View(buffer, offset, filled / unit);

/** Takes over a view's buffer as the target of a read. `unit` is the size of an element, `min` a number of them. */
function targetOf(view, min) {
  const { byteOffset: offset, byteLength: length } = view;
  const View = classOf(view);
  const unit = View.BYTES_PER_ELEMENT ?? 1;
  const buffer = view.buffer.transferToFixedLength();
  return {
    View,
    buffer,
    capacity: buffer.byteLength,
    offset,
    length,
    unit,
    filled: 0,
    min: min * unit,
    isAbandoned: false,
  };
}

export function checkView(view) {
  if (!ArrayBuffer.isView(view)) throw new TypeError("expected a view of an ArrayBuffer, such as a Uint8Array");
  if (view.buffer.byteLength === 0 || view.byteLength === 0) throw new TypeError("the view is empty or detached");
}

export class ByteSource extends Source {
  /** @type {ReturnType<typeof targetOf>[]} The buffers of pending reads. The first may outlive its reader. */
  targets = [];
  /** @type {{ request: ReadableStreamBYOBRequest, view: Uint8Array } | null} What `byobRequest` has handed out. */
  offer = null;
  /** The size of the buffers allocated for a default reader, or 0. */
  autoAllocate = 0;

  get byobRequest() {
    if (!this.offer && this.targets.length > 0)
      this.offer = { request: new ReadableStreamBYOBRequest(this), view: unfilled(this.targets[0]) };
    return this.offer?.request ?? null;
  }

  discard() {
    super.discard();
    this.offer = null;
    this.targets = [];
  }

  unlock() {
    // Keep the first buffer, because the underlying source may still be writing to it.
    this.targets.splice(1);
    if (this.targets.length > 0) this.targets[0].isAbandoned = true;
    super.unlock();
  }

  close() {
    const [target] = this.targets;
    if (this.isOpen && !this.queue.first && target && target.filled % target.unit !== 0) throw this.#failInElement();
    super.close();
  }

  #failInElement() {
    const error = invalidState("The stream has ended in the middle of an element");
    this.fail(error);
    return error;
  }

  enqueue(view) {
    if (!this.isOpen) return;
    const { byteOffset, byteLength } = view;
    const chunk = new Uint8Array(view.buffer.transferToFixedLength(), byteOffset, byteLength);
    if (this.targets.length > 0) {
      const [target] = this.targets;
      target.buffer = target.buffer.transfer();
      this.offer = null;
      if (target.isAbandoned) this.#requeue(this.targets.shift(), 0);
    }
    this.queue.push(chunk, byteLength);
    if (this.isByob) {
      this.#commit(this.#fillTargets());
    } else {
      while (this.reads.length > 0 && this.queue.first) {
        // An allocated buffer is not needed now.
        this.targets.shift();
        this.reads.shift()?.chunk(this.queue.shift());
      }
    }
    this.pull();
  }

  /** Moves a target's bytes from `start` on to the queue. */
  #requeue(target, start) {
    const { buffer, offset, filled } = target;
    if (filled > start) this.queue.push(new Uint8Array(buffer.slice(offset + start, offset + filled)), filled - start);
    target.filled = start;
  }

  /** Copies queued bytes to a target. Returns whether it reached its minimum; if so, it holds only whole elements. */
  #fill(target) {
    const { queue } = this;
    const available = Math.min(target.length, target.filled + queue.total);
    const aligned = available - (available % target.unit);
    const isReady = aligned >= target.min;
    for (const end = isReady ? aligned : available; target.filled < end; ) {
      const { first } = queue;
      const count = Math.min(end - target.filled, first.size);
      unfilled(target).set(first.value.subarray(0, count));
      target.filled += count;
      first.value = first.value.subarray(count);
      first.size -= count;
      queue.total -= count;
      if (first.size === 0) queue.shift();
    }
    return isReady;
  }

  /** Returns the targets that the queue has completed. */
  #fillTargets() {
    const ready = [];
    while (this.targets.length > 0 && this.queue.first && this.#fill(this.targets[0])) ready.push(this.targets.shift());
    return ready;
  }

  /** Resolves reads. That can run a script's code, so it comes after all changes of the state. */
  #commit(targets) {
    for (const target of targets)
      this.reads.shift()?.[this.status === "closed" ? "close" : "chunk"](filledView(target));
  }

  wait(request) {
    try {
      if (this.autoAllocate > 0) this.targets.push(targetOf(new Uint8Array(this.autoAllocate), 1));
    } catch (error) {
      return request.error(error);
    }
    super.wait(request);
  }

  readInto(view, min, request) {
    this.isDisturbed = true;
    if (this.status === "errored") return request.error(this.error);
    const target = targetOf(view, min);
    if (this.targets.length > 0) {
      this.targets.push(target);
      this.reads.push(request);
    } else if (this.status === "closed") {
      request.close(filledView(target));
    } else if (this.#fill(target)) {
      this.drained();
      request.chunk(filledView(target));
    } else if (this.isOpen) {
      this.targets.push(target);
      super.wait(request);
    } else if (target.filled % target.unit === 0) {
      // The standard fails this read, but not one that began before the close. Workers get the last bytes either way.
      this.drained();
      request.close(filledView(target));
    } else {
      request.error(this.#failInElement());
    }
  }

  /** The underlying source has written `count` bytes to the first target. `view` is its new view of that memory. */
  respond(count, view) {
    const [target] = this.targets;
    if ((this.status === "closed") !== (count === 0))
      throw invalidState("The response must be empty if the stream is closed, and only then");
    if (view && (view.byteOffset !== target.offset + target.filled || view.buffer.byteLength !== target.capacity))
      throw new RangeError("the view must begin where the request's view begins, in a buffer of the same size");
    if (target.filled + count > target.length) throw new RangeError("more bytes were written than requested");
    target.buffer = (view ?? target).buffer.transferToFixedLength();
    target.filled += count;
    this.offer = null;
    if (this.status === "closed") {
      if (target.isAbandoned) this.targets.shift();
      if (this.isByob) this.#commit(this.targets.splice(0, this.reads.length));
    } else if (target.isAbandoned) {
      this.#requeue(this.targets.shift(), 0);
      this.#commit(this.#fillTargets());
    } else if (target.filled >= target.min) {
      this.#requeue(this.targets.shift(), target.filled - (target.filled % target.unit));
      this.#commit([target, ...this.#fillTargets()]);
    }
    this.pull();
  }
}

export class ReadableStreamBYOBRequest {
  #source;

  constructor(source) {
    this.#source = internal(source, ByteSource);
  }

  get view() {
    const { offer } = this.#source;
    return offer?.request === this ? offer.view : null;
  }

  #check(view) {
    if (this.#source.offer?.request !== this) throw invalidState("This BYOB request has been invalidated");
    if (view.buffer.detached) throw invalidState("The view's buffer is detached");
  }

  respond(bytesWritten) {
    const count = byteCount(bytesWritten, "bytesWritten");
    this.#check(this.#source.offer?.view);
    this.#source.respond(count);
  }

  respondWithNewView(view) {
    if (!ArrayBuffer.isView(view)) checkView(view);
    this.#check(view);
    this.#source.respond(view.byteLength, view);
  }
}

export class ReadableByteStreamController {
  #source;

  constructor(source) {
    this.#source = internal(source, ByteSource);
  }

  get byobRequest() {
    return this.#source.byobRequest;
  }

  get desiredSize() {
    return this.#source.desiredSize;
  }

  close() {
    this.#source.checkOpen();
    this.#source.close();
  }

  enqueue(chunk) {
    checkView(chunk);
    this.#source.checkOpen();
    this.#source.enqueue(chunk);
  }

  error(error = undefined) {
    this.#source.fail(error);
  }
}

tag(ReadableStreamBYOBRequest, ReadableByteStreamController);
