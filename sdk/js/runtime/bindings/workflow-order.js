// Fails a run when a replay might call the steps of one name in another order.
//
// Results of steps are replayed in order, but other I/O is not. That matters only if it runs beside another branch.
import { hasActiveWork, pendingWaits } from "../loop.js";
import { abortRun, onTurn, resumingTurn } from "../workflow-scheduler.js";

/** Tells the waits of other branches from those that follow the last step. An unread body resumes no code. */
class OtherBranches {
  #waits = new WeakSet();
  /** @type {ReturnType<typeof pendingWaits>} */
  #beforeTurn = [];

  constructor() {
    onTurn(() => {
      const pending = pendingWaits();
      if (this.areRunning()) {
        const earlier = new Set(this.#beforeTurn);
        for (const wait of pending) if (!earlier.has(wait)) this.#waits.add(wait);
      }
      this.#beforeTurn = pending;
    });
  }

  /** What is pending when the last step ends cannot follow it. */
  stepsEnded() {
    for (const wait of pendingWaits()) this.#waits.add(wait);
  }

  /** Whether only their waits have ended in this turn. */
  areRunning() {
    if (resumingTurn === 0) return false;
    const pending = new Set(pendingWaits());
    const ended = this.#beforeTurn.filter((wait) => !pending.has(wait));
    return ended.length > 0 && ended.every((wait) => this.#waits.has(wait));
  }
}

export class StepOrder {
  #others = new OtherBranches();
  /** The calls since the last one that nothing ran beside. A race can reorder only the calls of one span. */
  #span = { hasRace: false };
  #isAlone = true;
  /** @type {Map<string, { hasRace: boolean }>} The span of each name's last call, unless nothing ran beside it. */
  #spans = new Map();
  #unsettled = 0;
  #lastTurn = 0;

  /** Calls a step. @param {() => Promise<unknown>} start */
  track(start) {
    const followsIo = resumingTurn !== 0 && resumingTurn !== this.#lastTurn;
    if (followsIo && (this.#unsettled > 0 || this.#others.areRunning())) this.#span.hasRace = true;
    this.#lastTurn = resumingTurn;
    this.#isAlone = this.#unsettled++ === 0 && !hasActiveWork();
    if (this.#isAlone) this.#span = { hasRace: false };
    const promise = start();
    // This also handles the rejection of a step that fails long before it is awaited.
    const settle = () => void (--this.#unsettled === 0 && this.#others.stepsEnded());
    promise.then(settle, settle);
    return promise;
  }

  /** Records the name of the current call. @param {string} name */
  recordName(name) {
    const last = this.#spans.get(name);
    if (this.#isAlone) this.#spans.delete(name);
    else this.#spans.set(name, this.#span);
    if (last?.hasRace)
      abortRun(
        `step "${name}" is called again while I/O outside steps runs in parallel, so a replay could swap the results: ` +
          "give each call a unique name, or move that I/O into steps",
      );
  }
}
