// `performance`, with the marks and measures of the User Timing standard.
import { tag } from "./bytes.js";
import { EventTarget, sinceStart } from "./events.js";

let entries = [];

function add(entryType, name, startTime, duration, detail = null) {
  const entry = { name: `${name}`, entryType, startTime, duration, detail };
  entries.push(entry);
  return entry;
}

const matches = (entry, type, name) =>
  (type === undefined || entry.entryType === type) && (name === undefined || entry.name === `${name}`);
const find = (type, name) =>
  entries.filter((entry) => matches(entry, type, name)).sort((a, b) => a.startTime - b.startTime);

/** Resolves the name of a mark to its time. */
function timeOf(mark) {
  if (mark === undefined || typeof mark === "number") return mark;
  const found = entries.findLast((entry) => matches(entry, "mark", mark));
  if (!found) throw new DOMException(`The mark "${mark}" does not exist`, "SyntaxError");
  return found.startTime;
}

export class Performance extends EventTarget {
  now() {
    return sinceStart();
  }

  get timeOrigin() {
    return Date.now() - sinceStart();
  }

  mark(name, options) {
    return add("mark", name, options?.startTime ?? sinceStart(), 0, options?.detail);
  }

  measure(name, from, to) {
    const options = typeof from === "object" ? from : { start: from };
    const [start, duration] = [timeOf(options?.start), options?.duration];
    const end = timeOf(to ?? options?.end) ?? (start + duration >= 0 ? start + duration : sinceStart());
    const begin = start ?? (duration === undefined ? 0 : end - duration);
    return add("measure", name, begin, end - begin, options?.detail);
  }

  getEntries() {
    return find();
  }

  getEntriesByType(type) {
    return find(`${type}`);
  }

  getEntriesByName(name, type) {
    return find(type, `${name}`);
  }

  clearMarks(name) {
    entries = entries.filter((entry) => !matches(entry, "mark", name));
  }

  clearMeasures(name) {
    entries = entries.filter((entry) => !matches(entry, "measure", name));
  }

  toJSON() {
    return { timeOrigin: this.timeOrigin };
  }
}

tag(Performance);

export const performance = new Performance();
