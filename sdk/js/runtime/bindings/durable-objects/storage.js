// `ctx.storage`. Its asynchronous methods do their work at once, so their promises settle within the turn, and no
// other event can run between a read and the write after it. The options `allowConcurrency`, `allowUnconfirmed` and
// `noCache` have no effect.
import { host } from "orama:native";
import { encode, tag } from "../../bytes.js";
import { Operation } from "../../operations.js";
import { read, remove, SyncKvStorage, write } from "./kv.js";
import { compareKeys, listEntries } from "./kv-list.js";
import { Database, SqlStorage } from "./sql.js";
import { Transactions } from "./storage-transactions.js";
import { noteDeleteAll } from "./turn.js";
import { deserialize, serialize } from "./values.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;
const NO_ALARM = -1;

/**
 * What the storage needs from the live object.
 * @typedef {object} Owner
 * @property {<T>(callback: () => T) => Promise<Awaited<T>>} blockConcurrencyWhile
 * @property {(error: unknown) => never} abort
 * @property {() => boolean} [lacksAlarmHandler] False while the constructor runs.
 */

/** The methods that `ctx.storage` and a transaction have in common. */
class StorageOperations {
  #owner;
  #transactions;
  #check;

  /**
   * @param {Owner} owner
   * @param {Transactions} transactions
   * @param {(method: string) => void} [check] Throws if the methods can no longer be used.
   */
  constructor(owner, transactions, check) {
    this.#owner = owner;
    this.#transactions = transactions;
    this.#check = check;
  }

  async get(keys) {
    this.#check?.("get()");
    if (!Array.isArray(keys)) return read(`${keys}`);
    const sorted = keys.map((key) => ({ key: `${key}`, bytes: encode(`${key}`) }));
    sorted.sort((a, b) => compareKeys(a.bytes, b.bytes));
    const found = new Map();
    for (const { key, bytes } of sorted) {
      const value = host.durable_get(bytes);
      if (value) found.set(key, deserialize(value));
    }
    return found;
  }

  async list(options) {
    this.#check?.("list()");
    return new Map(listEntries(options));
  }

  async put(keyOrEntries, value) {
    this.#check?.("put()");
    if (typeof keyOrEntries !== "object" || keyOrEntries === null || Array.isArray(keyOrEntries)) {
      if (value === undefined) throw new TypeError("put() called with undefined value.");
      return write(`${keyOrEntries}`, serialize(value));
    }
    if (value !== undefined && typeof value !== "object")
      throw new TypeError(
        "put() may only be called with a single key-value pair and optional options as put(key, value, options) or " +
          "with multiple key-value pairs and optional options as put(entries, options)",
      );
    const entries = Object.entries(keyOrEntries)
      .filter((entry) => entry[1] !== undefined)
      .map((entry) => ({ key: entry[0], bytes: serialize(entry[1]) }));
    this.#transactions.runSync(() => {
      for (const { key, bytes } of entries) write(key, bytes);
    });
  }

  async delete(keys) {
    this.#check?.("delete()");
    if (!Array.isArray(keys)) return remove(`${keys}`);
    return keys.map((key) => `${key}`).filter(remove).length;
  }

  async getAlarm() {
    this.#check?.("getAlarm()");
    const time = host.durable_get_alarm();
    return time === NO_ALARM ? null : Number(time);
  }

  async setAlarm(scheduledTime) {
    this.#check?.("setAlarm()");
    if (typeof scheduledTime !== "number" && !(scheduledTime instanceof Date))
      throw new TypeError("Failed to execute 'setAlarm' on 'DurableObjectStorage': parameter 1 is not of type 'date'.");
    const time = new Date(scheduledTime).getTime();
    if (Number.isNaN(time)) throw new TypeError("The value cannot be converted because it is not an integer.");
    if (time <= 0) throw new TypeError("setAlarm() cannot be called with an alarm time <= 0");
    if (this.#owner.lacksAlarmHandler?.())
      throw new TypeError("Your Durable Object class must have an alarm() handler in order to call setAlarm()");
    host.durable_set_alarm(Math.max(time, Date.now()));
  }

  async deleteAlarm() {
    this.#check?.("deleteAlarm()");
    host.durable_set_alarm(NO_ALARM);
  }
}

/**
 * The state of an asynchronous transaction.
 * @typedef {object} AsyncTransaction
 * @property {"open" | "committed" | "rolled back"} status
 * @property {number} depth
 */

/**
 * @param {AsyncTransaction} state
 * @param {string} method
 */
function checkOpen({ status }, method) {
  if (status === "rolled back") throw new Error(`Cannot ${method} on rolled back transaction`);
  if (status === "committed")
    throw new Error(
      `Cannot call ${method} on transaction that has already committed: did you move \`txn\` outside of the closure?`,
    );
}

/** The argument of the callback of `storage.transaction`. */
class DurableObjectTransaction extends StorageOperations {
  #transactions;
  #state;

  /**
   * @param {Owner} owner
   * @param {Transactions} transactions
   * @param {AsyncTransaction} state
   */
  constructor(owner, transactions, state) {
    super(owner, transactions, (method) => checkOpen(state, method));
    this.#transactions = transactions;
    this.#state = state;
  }

  rollback() {
    if (this.#state.status === "rolled back") return;
    checkOpen(this.#state, "rollback()");
    if (this.#transactions.depth > this.#state.depth)
      throw new Error("Cannot roll back an outer transaction while a nested transaction is still running.");
    this.#state.status = "rolled back";
    this.#transactions.rollBack();
  }

  deleteAll() {
    throw new Error("Cannot call deleteAll() within a transaction");
  }
}

class DurableObjectStorage extends StorageOperations {
  #owner;
  #transactions;
  #database;
  #sql;
  #kv = new SyncKvStorage();
  /** @type {Promise<unknown>[]} The ends of the running asynchronous transactions, from the outermost. */
  #running = [];

  /** @param {Owner} owner */
  constructor(owner) {
    const transactions = new Transactions(owner.abort);
    super(owner, transactions);
    this.#owner = owner;
    this.#transactions = transactions;
    this.#database = new Database(transactions);
    this.#sql = new SqlStorage(this.#database);
  }

  get sql() {
    return this.#sql;
  }

  get kv() {
    return this.#kv;
  }

  transactionSync(callback) {
    if (typeof callback !== "function") throw new TypeError("transactionSync needs a function");
    return this.#transactions.runSync(callback);
  }

  async transaction(callback) {
    if (typeof callback !== "function") throw new TypeError("transaction needs a function");
    let outcome;
    await this.#owner.blockConcurrencyWhile(async () => {
      const { promise: end, resolve } = Promise.withResolvers();
      this.#running.push(end);
      outcome = this.#runTransaction(callback, end);
      // A rejection here would reset the object.
      await outcome.catch(() => {});
      this.#running.pop();
      resolve(undefined);
    });
    return outcome;
  }

  /** @param {Promise<unknown>} end Its entry in `#running`. */
  async #runTransaction(callback, end) {
    const transactions = this.#transactions;
    transactions.begin("async");
    /** @type {AsyncTransaction} */
    const state = { status: "open", depth: transactions.depth };
    let hasSucceeded = false;
    try {
      const result = await callback(new DurableObjectTransaction(this.#owner, transactions, state));
      hasSucceeded = true;
      return result;
    } finally {
      // A nested transaction that the callback did not await has to end first.
      while (this.#running.at(-1) !== end) await this.#running.at(-1);
      if (state.status === "open") {
        state.status = "rolled back";
        if (hasSucceeded) {
          transactions.commit();
          state.status = "committed";
        } else {
          transactions.rollBack();
        }
      }
    }
  }

  async deleteAll() {
    this.#transactions.prepareForDeleteAll();
    this.#database.close();
    host.durable_delete_all();
    noteDeleteAll();
  }

  async sync() {
    await new Operation(host.durable_sync_start()).next();
  }
}

for (const name of ["getCurrentBookmark", "getBookmarkForTime", "onNextSessionRestoreBookmark", "waitForBookmark"]) {
  const value = async () => {
    throw new Error(`${name}: the point-in-time recovery API of Durable Objects is not supported on Orama`);
  };
  Object.defineProperty(DurableObjectStorage.prototype, name, { value, writable: true, configurable: true });
}

tag(StorageOperations, DurableObjectStorage, DurableObjectTransaction);

/** Creates the one storage of a live object. @param {Owner} owner */
export const createStorage = (owner) => new DurableObjectStorage(owner);
