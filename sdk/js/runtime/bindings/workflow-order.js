// Warns when a replay might call the steps of one name in another order.
//
// Results of steps are replayed in order, but other I/O is not. That matters only if it runs beside another branch.
// An unread body or a leaked timer looks like such a branch, so this must not fail the run.
import { console } from "../console.js";
import { hasActiveWork } from "../loop.js";
import { resumingTurn } from "../workflow-scheduler.js";

export class StepOrder {
  /** The calls since the last one that nothing ran beside. A race can reorder only the calls of one span. */
  #span = { hasRace: false };
  #isAlone = true;
  /** @type {Map<string, { hasRace: boolean }>} The span of each name's last call, unless nothing ran beside it. */
  #spans = new Map();
  #hasWarned = false;
  #unsettled = 0;
  #lastTurn = 0;
  /** Whether I/O outside steps was pending at the last call that no other step ran beside. */
  #hadOtherWork = false;

  /** Calls a step. @param {() => Promise<unknown>} start */
  track(start) {
    const followsIo = resumingTurn !== 0 && resumingTurn !== this.#lastTurn;
    if (followsIo && (this.#unsettled > 0 || this.#hadOtherWork)) this.#span.hasRace = true;
    this.#lastTurn = resumingTurn;
    if (this.#unsettled++ === 0) this.#hadOtherWork = hasActiveWork();
    this.#isAlone = this.#unsettled === 1 && !this.#hadOtherWork;
    if (this.#isAlone) this.#span = { hasRace: false };
    const promise = start();
    // This also handles the rejection of a step that fails long before it is awaited.
    const settle = () => void this.#unsettled--;
    promise.then(settle, settle);
    return promise;
  }

  /** Records the name of the current call. @param {string} name */
  recordName(name) {
    const last = this.#spans.get(name);
    if (this.#isAlone) this.#spans.delete(name);
    else this.#spans.set(name, this.#span);
    if (!last?.hasRace || this.#hasWarned) return;
    this.#hasWarned = true;
    console.warn(`if parallel branches call step "${name}", give each a unique name, or a replay can swap the results`);
  }
}
