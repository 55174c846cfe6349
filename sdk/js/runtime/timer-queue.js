// Pending timers, as a binary heap: adding and removing one takes logarithmic time.

/** @typedef {{ id: number, order: number, sequence: number, index: number, [key: string]: any }} Timer */

/** @type {(a: Timer, b: Timer) => boolean} */
const isBefore = (a, b) => a.order < b.order || (a.order === b.order && a.sequence < b.sequence);

export class TimerQueue {
  /** @type {Timer[]} */
  #heap = [];
  /** @type {Map<number, Timer>} */
  #byId = new Map();
  #added = 0;
  #passiveCount = 0;
  /** @type {Timer | undefined} The timer with the lowest `order`, and of several the one that was added first. */
  first;

  add(timer) {
    timer.sequence = this.#added++;
    this.#byId.set(timer.id, timer);
    if (timer.isPassive) this.#passiveCount++;
    this.#sift(timer, this.#heap.length);
    this.first = this.#heap[0];
  }

  /**
   * A passive timer fires like any other, but does not keep a Durable Object alive.
   * @param {number} id
   * @param {boolean} isPassive
   */
  setPassive(id, isPassive) {
    const timer = this.#byId.get(id);
    if (!timer || !timer.isPassive === !isPassive) return;
    timer.isPassive = isPassive;
    this.#passiveCount += isPassive ? 1 : -1;
  }

  get hasActive() {
    return this.#heap.length > this.#passiveCount;
  }

  values() {
    return this.#byId.values();
  }

  has(id) {
    return this.#byId.has(id);
  }

  remove(id) {
    const timer = this.#byId.get(id);
    if (!timer) return;
    this.#byId.delete(id);
    if (timer.isPassive) this.#passiveCount--;
    const last = /** @type {Timer} */ (this.#heap.pop());
    if (last !== timer) this.#sift(last, timer.index);
    this.first = this.#heap[0];
  }

  /** Removes all timers and returns them. */
  takeAll() {
    this.#byId.clear();
    this.#passiveCount = 0;
    this.first = undefined;
    return this.#heap.splice(0);
  }

  /** Moves the gap at `index` up or down to where the timer belongs, and fills it. */
  #sift(timer, index) {
    const heap = this.#heap;
    for (;;) {
      let other = (index - 1) >> 1;
      if (other < 0 || !isBefore(timer, heap[other])) {
        other = 2 * index + 1;
        if (other + 1 < heap.length && isBefore(heap[other + 1], heap[other])) other++;
        if (other >= heap.length || !isBefore(heap[other], timer)) break;
      }
      (heap[index] = heap[other]).index = index;
      index = other;
    }
    (heap[index] = timer).index = index;
  }
}
