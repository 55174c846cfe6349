// An object's key-value storage, on which both `storage.kv` and the asynchronous methods of `storage` are built.
import { host, sqlite } from "orama:native";
import { tag } from "../../bytes.js";
import { listEntries } from "./kv-list.js";
import { deserialize, serialize } from "./values.js";

const TOO_LARGE = 3;

/** @param {string} key */
export function read(key) {
  const bytes = host.durable_get(key);
  return bytes ? deserialize(bytes) : undefined;
}

/**
 * Throws the errors that workerd does, which keeps these values in SQLite.
 * @param {string} key
 * @param {Uint8Array} bytes A serialized value.
 */
export function write(key, bytes) {
  const status = host.durable_put(key, bytes);
  if (status === 0) return;
  const problem =
    status === TOO_LARGE ? "string or blob too big: SQLITE_TOOBIG" : "database or disk is full: SQLITE_FULL";
  throw new Error(`${problem} (${sqlite.rejection(status)})`);
}

/** Returns whether the key existed. @param {string} key */
export const remove = (key) => host.durable_delete(key) === 1;

/** `storage.kv`. */
export class SyncKvStorage {
  #lists = 0;

  get(key) {
    return read(`${key}`);
  }

  put(key, value) {
    write(`${key}`, serialize(value));
  }

  delete(key) {
    return remove(`${key}`);
  }

  list(options) {
    return this.#whileLatest(listEntries(options), ++this.#lists);
  }

  /**
   * @param {Iterable<[string, unknown]>} entries
   * @param {number} list
   */
  *#whileLatest(entries, list) {
    for (const entry of entries) {
      if (list !== this.#lists)
        throw new Error(
          "kv.list() iterator was invalidated because a new call to kv.list() was started. Only one kv.list() " +
            "iterator can exist at a time.",
        );
      yield entry;
    }
  }
}

tag(SyncKvStorage);
