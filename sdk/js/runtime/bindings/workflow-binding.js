// Cloudflare's workflows: the binding, and the handler that runs a `WorkflowEntrypoint`.
//
// An instance is a run of the Worker's function, with the input `{ workflow, id, timestamp, params }`.
import { crypto } from "../crypto/crypto.js";
import { environment } from "../environment.js";
import { context, ownExports, setWorkflowClasses } from "../handlers.js";
import { workflows } from "../orama.js";
import { restored, stored } from "./workflow-clone.js";
import { adaptStep, hashOf, lacks } from "./workflow-step.js";

const BATCH_MAX = 100;
const STATUSES = {
  running: "running",
  sleeping: "waiting",
  completed: "complete",
  failed: "errored",
  cancelled: "terminated",
};
/** The name of this function. */
let ownFunction = "";

/** Instance ids are unique in a workflow, and run ids in a namespace. @param {string} workflow @param {string} id */
function runIdOf(workflow, id) {
  const joined = `${workflow}:${id}`;
  return /^[a-zA-Z0-9][\w:-]{0,127}$/.test(joined) ? joined : hashOf(joined);
}

/** @param {string} code @param {string} detail */
const instanceError = (code, detail) => new Error(`(instance.${code}) ${detail}`);

/** @param {any} error @returns {never} */
function rethrow(error) {
  throw error.code === "NOT_FOUND" ? new Error("instance.not_found") : error;
}

class WorkflowInstance {
  #run;

  /** @param {string} workflow @param {string} id */
  constructor(workflow, id) {
    this.id = id;
    this.#run = runIdOf(workflow, id);
  }

  async status() {
    const { run, output = null } = await workflows.get(this.#run).catch(rethrow);
    const { status, error } = run;
    const result = { status: STATUSES[status], output: restored(output) };
    if (status !== "failed") return result;
    const [, name = "Error", message] = /^(?:(\w+): )?(.*)$/s.exec(error ?? "") ?? [];
    return { ...result, error: { name, message } };
  }

  /** @param {{ type: string, payload?: unknown }} event */
  async sendEvent({ type, payload }) {
    await workflows
      .signal(this.#run, type, { $event: { payload: stored(payload), timestamp: Date.now() } })
      .catch(rethrow);
  }

  /** @param {{ rollback?: boolean }} [options] */
  async terminate(options) {
    if (options?.rollback) throw lacks("A rollback");
    await workflows
      .cancel(this.#run)
      .catch((error) => rethrow(error.code === "CONFLICT" ? instanceError("cannot_terminate", error.message) : error));
  }
}

for (const name of ["delete", "pause", "restart", "resume", "subscribe"])
  WorkflowInstance.prototype[name] = () => Promise.reject(lacks(`${name}()`));

/** @param {{ worker: string | null, name: string }} options */
export function workflowBinding({ worker, name }) {
  /** @param {{ id?: string, params?: unknown }} [options] */
  function inputOf({ id = crypto.randomUUID(), params = {} } = {}) {
    if (typeof id !== "string" || !/^\w[\w-]{0,99}$/.test(id))
      throw instanceError("invalid_id", "an id has up to 100 letters, digits, _ and -");
    return { workflow: name, id, timestamp: Date.now(), params: stored(params) };
  }

  /** Undefined if the id is taken. @param {ReturnType<typeof inputOf>} input */
  async function start(input) {
    const { duplicate } = await workflows.start(worker ?? ownFunction, input, { id: runIdOf(name, input.id) });
    return duplicate ? undefined : new WorkflowInstance(name, input.id);
  }

  return {
    /** @param {object} [options] */
    async create(options) {
      const instance = await start(inputOf(options));
      if (!instance) throw instanceError("already_exists", "an instance has this id");
      return instance;
    },
    /** @param {any} batch A list of options, `{ instances }` or `{ count, params }`. */
    async createBatch(batch) {
      const list = Array.isArray(batch) ? batch : batch.instances;
      const length = list?.length ?? batch.count;
      if (!(length >= 1 && length <= BATCH_MAX)) throw new RangeError(`a batch has 1 to ${BATCH_MAX} instances`);
      const inputs = Array.from({ length }, (_, index) => inputOf(list?.[index] ?? { params: batch.params }));
      const created = [];
      const errors = [];
      for (const [index, input] of inputs.entries()) {
        const instance = await start(input);
        if (instance) created.push(instance);
        else errors.push({ index, id: input.id, code: 10405, message: "workflows.api.error.instance.already_exists" });
      }
      return Array.isArray(batch) ? created : { created, errors };
    },
    /** @param {string} id */
    async get(id) {
      await workflows.get(runIdOf(name, id)).catch(rethrow);
      return new WorkflowInstance(name, id);
    },
    deleteBatch: () => Promise.reject(lacks("deleteBatch()")),
  };
}

/** @param {any} Class @param {any} input @param {import("orama").Step} step */
async function runInstance(Class, { workflow, id, timestamp, params = {} }, step) {
  // `orama workflow start` gives no time.
  timestamp ??= await step.do("#created", () => Date.now());
  const instanceId = id ?? step.id.replace(`${workflow}:`, "");
  const event = { payload: restored(params), timestamp: new Date(timestamp), instanceId, workflowName: workflow };
  try {
    return stored((await new Class(context(), environment).run(event, adaptStep(step))) ?? null);
  } catch (/** @type {any} */ error) {
    // A run keeps only the message of its error.
    throw new Error(`${error?.name ?? "Error"}: ${error?.message ?? error}`, { cause: error });
  }
}

/** @param {string} functionName @param {Record<string, string>} classes The class of each workflow. */
export function declareWorkflows(functionName, classes) {
  ownFunction = functionName;
  if (Object.keys(classes).length === 0) return;
  setWorkflowClasses((script, ownHandler) => {
    for (const [name, className] of Object.entries(classes)) {
      if (typeof script[className] !== "function")
        throw new TypeError(
          `the configuration declares the workflow class ${className}, but the script does not export it`,
        );
      Object.defineProperty(ownExports, className, {
        value: workflowBinding({ worker: null, name }),
        configurable: true,
      });
    }
    return (input, step) => {
      if (Object.hasOwn(classes, input?.workflow)) return runInstance(script[classes[input.workflow]], input, step);
      if (ownHandler) return ownHandler(input, step);
      throw new TypeError(`the input needs "workflow", which is one of: ${Object.keys(classes).join(", ")}`);
    };
  });
}
