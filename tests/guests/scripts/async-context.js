// Interleaves runs of an AsyncLocalStorage, and returns the stores that each sees in its callbacks.
import { AsyncLocalStorage } from "node:async_hooks";

const [storage, other] = [new AsyncLocalStorage(), new AsyncLocalStorage()];

export default async function interleave() {
  const shared = new Promise((resolve) => setTimeout(resolve, 1));
  async function task(delay) {
    const seen = [];
    const note = () => void seen.push(storage.getStore() ?? "-");
    const later = (schedule) => new Promise((resolve) => schedule(() => resolve(note())));
    // biome-ignore lint/suspicious/noThenProperty: query builders are such objects.
    const thenable = { then: (resolve) => resolve(note()) };
    await shared;
    note();
    await later((callback) => setTimeout(callback, delay));
    await later(queueMicrotask);
    await shared.then(note);
    await Promise.reject().catch(note);
    await thenable;
    await shared.then(() => thenable);
    await other.run("other", () => shared.then(note));
    await storage.exit(() => shared.then(note));
    storage.run("inner", AsyncLocalStorage.bind(note));
    return seen.join("");
  }
  const seen = await Promise.all([storage.run("a", task, 3), task(2), storage.run("b", task, 1)]);
  return [...seen, storage.getStore() ?? "-"];
}
