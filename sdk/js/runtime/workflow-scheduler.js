// Decides when the steps of a workflow start, and when their results reach its code.
//
// A result is delivered only when no microtask is left, one at a time, in the order in which the host recorded it. A
// replay therefore passes through the same states as the invocation that it repeats.
import { host, system } from "orama:native";
import { callIn } from "./async-context.js";
import { AbortController } from "./events.js";
import { clearTimeout, isIdle, queueTask, setQuietTimeout } from "./loop.js";
import { NonRetryableError, parsed } from "./platform.js";
import { finishStatements } from "./sql-queue.js";
import { json, logged, stepError, storedDetails, storedResult } from "./workflow-values.js";

/** The host's limit of steps whose code runs at the same time. */
const PARALLEL_MAX = 16;
/** In the async context: the name of the step whose code is running. */
export const CURRENT_STEP = {};
let turns = 0;
/** Numbers the turn in which I/O or a timer has resumed the workflow's code. It is 0 if the result of a step has. */
export let resumingTurn = 0;
let staysForShortWaits = false;
let beforeTurn = () => {};
/** @param {() => void} callback Runs before each turn of the event loop. */
export const onTurn = (callback) => void (beforeTurn = callback);
/** @type {Scheduler} */
let current;

/** Fails the run, whatever its code catches. @param {string} message @returns {never} */
export function abortRun(message) {
  current.abort(message);
  throw new NonRetryableError(message);
}

/** Code for Cloudflare relies on not being replayed after a short wait. */
export function stayForShortWaits() {
  staysForShortWaits = true;
}

/**
 * @typedef {object} Task A step that the workflow has called.
 * @property {Record<string, any>} request
 * @property {string} [payload]
 * @property {(attempt: import("orama").StepAttempt) => unknown} [code]
 * @property {Map<object, unknown>} [context] The async context of the call.
 * @property {(output: any) => void} resolve
 * @property {(error: Error) => void} reject
 */

/** @param {object} request */
export function send(request, payload = "") {
  finishStatements();
  return parsed(host.workflow_step(json(request), payload));
}

export class Scheduler {
  /** @type {{ output: string } | { error: string } | undefined} Once the outcome is set, no step can be added. */
  #outcome;
  /** @type {Map<string, number>} The positions of the steps that finished in earlier invocations. */
  #order = new Map();
  /** @type {(Task | undefined)[]} The replayed steps that were called, by position. None precedes `#cursor`. */
  #recorded = [];
  #recordedCount = 0;
  #cursor = 0;
  /** @type {[Task, any][]} Results to deliver. */
  #results = [];
  /** @type {Task[]} Sleeps and waits, which do not queue behind other steps. */
  #timers = [];
  /** @type {Task[]} */
  #queue = [];
  /** @type {Map<string, Task>} */
  #waiting = new Map();
  #running = 0;
  #failures = 0;
  #hasRunCode = false;
  /** Set while the event loop gets a turn. */
  #isPausing = false;
  /** When the next waiting step is due, in microseconds. `#resumeAt` is when a suspended run continues. */
  #dueAt = Infinity;
  #resumeAt = Infinity;
  #pollAt = 0;
  #yieldAt;
  /** Until this time, the host lets the instance wait. */
  #stayUntil = 0;
  /** @type {number | undefined} */
  #alarm;

  /** @param {{ order: string[], yield_ms: number }} loaded */
  constructor({ order, yield_ms }) {
    current = this;
    for (const name of order) this.#order.set(name, this.#order.size);
    this.#recorded = new Array(order.length).fill(undefined);
    this.#yieldAt = system.now() + yield_ms;
  }

  /** @param {Task} task */
  add(task) {
    if (this.#outcome) return;
    const { name } = task.request;
    const position = this.#order.get(name);
    task.request.failures = this.#failures;
    if (position === undefined) return this.#enqueue(task);
    // Remove the name, so that a duplicate step goes to the host, which rejects it.
    this.#order.delete(name);
    this.#recorded[position] = task;
    this.#cursor = this.#recordedCount++ === 0 ? position : Math.min(this.#cursor, position);
  }

  /** @param {{ output: string } | { error: string }} outcome */
  end(outcome) {
    this.#outcome ??= outcome;
  }

  /** Fails the run with an error that workflow code cannot catch. @param {string} error */
  abort(error) {
    if (this.#hasFailed()) return;
    host.log_error(`the workflow is aborted: ${error}`);
    this.#outcome = { error };
  }

  /** Does one unit of work, if there is any. Microtasks must run before the next call. */
  advance() {
    if (this.#results.length > 0) return this.#deliver();
    if (this.#hasStopped()) return false;
    if (this.#recordedCount > 0) return this.#replay();
    if (this.#timers.length > 0) return this.#send(this.#timers.shift());
    if (this.#polls() && system.now() >= this.#pollAt) return this.#poll();
    if (this.#resumeAt < Infinity || this.#isPausing) return false;
    if (this.#queue.length === 0 || this.#running >= PARALLEL_MAX) return false;
    if (this.#running > 0) {
      // Yield to the event loop between steps, so that blocking steps do not starve the running steps.
      this.#isPausing = true;
      queueTask(() => (this.#isPausing = false));
    }
    return this.#send(this.#queue.shift());
  }

  /** Returns the final report, or undefined if the invocation continues. Call it when `advance` returns false. */
  report() {
    clearTimeout(this.#alarm);
    beforeTurn();
    resumingTurn = ++turns;
    const [outcome, now] = [this.#outcome, system.now()];
    const polls = this.#polls();
    let wakeAt = polls ? this.#pollAt : Infinity;
    // End the invocation only when no step is running, so that every result is recorded.
    if (this.#running === 0) {
      if (outcome && "error" in outcome) return json(outcome);
      if (this.#resumeAt < Infinity) return json({ suspend: this.#resumeAt });
      if (this.#queue.length > 0) return;
      if (outcome) return `{"output":${outcome.output}}`;
      if (polls) {
        if (now >= this.#yieldAt) return json({ suspend: this.#dueAt });
        if (this.#mayStay(now)) wakeAt = Math.min(wakeAt, this.#stayUntil);
        else if (isIdle()) return json({ suspend: this.#dueAt });
        // The pending work may be a timer that the workflow awaits, or one that a step leaked. Suspend and replay at
        // once, which drops leaked timers.
        else if (this.#hasRunCode) return json({ suspend: 0 });
        wakeAt = Math.min(wakeAt, this.#yieldAt);
      }
    }
    if (wakeAt < Infinity) this.#alarm = setQuietTimeout(() => {}, Math.min(wakeAt - now + 1, 60_000));
  }

  /** @param {number} now */
  #mayStay(now) {
    if (staysForShortWaits && now >= this.#stayUntil) {
      const { state, poll_ms } = send({ op: "stay" });
      if (state === "waiting") this.#stayUntil = now + poll_ms;
    }
    return now < this.#stayUntil;
  }

  #hasFailed() {
    return this.#outcome !== undefined && "error" in this.#outcome;
  }

  /** True after a failure, or after a suspension unless steps are still running and none is left to replay. */
  #hasStopped() {
    return this.#hasFailed() || (this.#resumeAt < Infinity && (this.#running === 0 || this.#recordedCount > 0));
  }

  #polls() {
    return this.#waiting.size > 0 && !this.#outcome && !this.#hasStopped();
  }

  /** @param {Task} task */
  #enqueue(task) {
    const { op } = task.request;
    (op === "sleep" || op === "wait" ? this.#timers : this.#queue).push(task);
  }

  #deliver() {
    resumingTurn = 0;
    // `report` sets it again. Until then it would look like work of the workflow.
    clearTimeout(this.#alarm);
    const [task, response] = /** @type {[Task, any]} */ (this.#results.shift());
    if (response.state === "done") task.resolve(response.output);
    else {
      this.#failures++;
      task.reject(stepError(response));
    }
    return true;
  }

  #replay() {
    while (!this.#recorded[this.#cursor]) this.#cursor++;
    const task = this.#recorded[this.#cursor];
    this.#recorded[this.#cursor] = undefined;
    this.#recordedCount--;
    return this.#send(task);
  }

  #poll() {
    const response = send({ op: "poll" });
    if (response.state === "due") {
      this.#enqueue(/** @type {Task} */ (this.#waiting.get(response.name)));
      this.#waiting.delete(response.name);
    } else if (response.state === "waiting") {
      [this.#dueAt, this.#pollAt] = [response.until, system.now() + response.poll_ms];
    } else {
      this.#pollAt = Infinity;
      this.#interrupt(response);
    }
    return true;
  }

  /** @param {any} task */
  #send(task, request = task.request, payload = task.payload) {
    const response = send(request, payload);
    if (response.state === "done" || response.state === "failed") this.#results.push([task, response]);
    else if (response.state === "run") this.#run(task, response);
    else if (response.state === "waiting") {
      this.#waiting.set(task.request.name, task);
      this.#pollAt = 0;
      this.#stayUntil = 0;
    } else this.#interrupt(response);
    return true;
  }

  /** Aborts or suspends the run. This cannot be caught: the step's promise never settles. @param {any} response */
  #interrupt({ state, error, until }) {
    if (state === "aborted") this.abort(error);
    else this.#resumeAt = Math.min(this.#resumeAt, until);
  }

  /** @param {Task} task @param {{ attempt: number, key: string, timeout_ms: number }} admitted */
  #run(task, { attempt, key, timeout_ms }) {
    const { name, retries, backoff } = task.request;
    /** @type {AbortController | undefined} */
    let controller;
    let isOver = false;
    /** @type {(request: object, payload: string) => void} */
    const record = (request, payload) => {
      isOver = true;
      clearTimeout(timer);
      this.#running--;
      this.#send(task, request, payload);
    };
    /** @param {unknown} error */
    const fail = (error, isFinal = error instanceof NonRetryableError) => {
      if (isOver) return;
      const message = logged(`step ${json(name)} failed`, error);
      record({ op: "fail", name, error: message, retries: isFinal ? 0 : retries, backoff }, storedDetails(error));
    };
    /** @param {unknown} value */
    const succeed = (value) => {
      try {
        if (!isOver) record({ op: "end", name }, storedResult(value));
      } catch (error) {
        // Another attempt would not help a result that cannot be serialized.
        fail(error, true);
      }
    };
    const timer = setQuietTimeout(() => {
      const error = new Error(`step ${json(name)} timed out after ${timeout_ms} ms`);
      fail(Object.assign(error, { name: "TimeoutError", code: "TIMEOUT" }));
      (controller ??= new AbortController()).abort(error);
    }, timeout_ms);
    const argument = {
      attempt,
      key,
      get signal() {
        return (controller ??= new AbortController()).signal;
      },
    };
    // Hide `signal` from JSON, in case the step returns its argument.
    Object.defineProperty(argument, "signal", { enumerable: false });
    this.#running++;
    this.#hasRunCode = true;
    const context = new Map(task.context).set(CURRENT_STEP, name);
    const call = async () => callIn(context, task.code, undefined, [argument]);
    call().then(succeed, fail);
  }
}
