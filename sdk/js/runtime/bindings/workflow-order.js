// Notices when a replay might call a workflow's steps in another order.
//
// Results of steps are replayed in order, but other I/O is not. That matters only if it runs beside another branch.
import { hasActiveWork } from "../loop.js";
import { resumingTurn } from "../workflow-scheduler.js";

export class StepOrder {
  isReproducible = true;
  #unsettled = 0;
  #lastTurn = 0;
  /** Whether I/O outside steps was pending at the last call that no other step ran beside. */
  #hadOtherWork = false;

  /** Calls a step. @param {() => Promise<unknown>} start */
  track(start) {
    const followsIo = resumingTurn !== 0 && resumingTurn !== this.#lastTurn;
    if (followsIo && (this.#unsettled > 0 || this.#hadOtherWork)) this.isReproducible = false;
    this.#lastTurn = resumingTurn;
    if (this.#unsettled++ === 0) this.#hadOtherWork = hasActiveWork();
    const promise = start();
    // This also handles the rejection of a step that fails long before it is awaited.
    const settle = () => void this.#unsettled--;
    promise.then(settle, settle);
    return promise;
  }
}
