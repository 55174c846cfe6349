// `commitWith` of the module "orama": statements and queue messages that commit with the object's turn.
import { host } from "orama:native";
import { invalid } from "../../arguments.js";
import { decode } from "../../bytes.js";
import { preparedOperation } from "../../d1.js";
import { AS_EXACT, operations } from "../../database.js";
import { OramaError, lastError } from "../../platform.js";
import { finishWrites, hasQueuedWrites } from "../../sql-queue.js";
import { sql } from "../../statement.js";
import { BEGIN_EARLIER_CALLS, END_EARLIER_CALLS } from "./turn.js";

/** The kinds of `durable_commit_with`. */
const [STATEMENTS, MESSAGES] = [0, 1];
/** The method of a queue's binding that makes the request for one message. See ../queue.js. */
const SEND_REQUEST = Symbol.for("orama.sendRequest");

/** The commit must not overtake the SQL of earlier turns. That of the open turn is not queued yet. */
function finishEarlierWrites() {
  if (!hasQueuedWrites()) return;
  host.durable_transaction(BEGIN_EARLIER_CALLS);
  try {
    finishWrites();
  } finally {
    host.durable_transaction(END_EARLIER_CALLS);
  }
}

/** @param {number} kind @param {string} json */
function attach(kind, json) {
  finishEarlierWrites();
  const error = host.durable_commit_with(kind, json);
  if (error) throw new OramaError(`commitWith failed: ${decode(error)}`, lastError()?.code);
}

/** @param {any} statement */
function operationOf(statement) {
  if (typeof statement === "string" || typeof statement?.sql === "string") return operations([statement], AS_EXACT);
  const operation = preparedOperation(statement);
  if (operation) return operation;
  throw invalid(
    "commitWith needs SQL, a prepared statement that has not been run, an array of those, or a queue and a message",
  );
}

/** @type {import("../../operations.js").ObjectLoop["commitWith"]} */
export function commitWith(first, args) {
  if (first?.[SEND_REQUEST]) return attach(MESSAGES, first[SEND_REQUEST](args[0], args[1]));
  const isText = typeof first === "string" || Array.isArray(first?.raw);
  if (!isText && args.length > 0)
    throw invalid("commitWith takes several statements as an array, and a message after the binding of a queue");
  const statements = isText ? [sql(first, ...args)] : [first].flat();
  if (statements.length > 0) attach(STATEMENTS, `[${statements.map(operationOf)}]`);
}
