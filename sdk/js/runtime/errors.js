// Stack traces, mapped to the original source files through the source map.
import sourceMap from "./source-map.js";

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/** The fields of a mapping: line and column in the bundle, then the original file, line and column. */
const STRIDE = 5;
const IN_BUNDLE = /function\.bundle\.js:(\d+):(\d+)/g;

/** Decoded before the snapshot is taken, so that invocations do not pay for it. */
const mappings = sourceMap?.mappings ? readMappings(sourceMap.mappings) : [];

/** Decodes the `mappings` of a source map: deltas in base64 VLQ. */
function readMappings(text) {
  const values = new Int8Array(128);
  for (let value = 0; value < 64; value++) values[BASE64.charCodeAt(value)] = value;
  const fields = [];
  const sums = [0, 0, 0, 0, 0];
  text.split(";").forEach((segments, line) => {
    sums[0] = 0;
    for (const segment of segments.split(",")) {
      let field = 0;
      for (let at = 0, number = 0, shift = 0; at < segment.length; at++) {
        const digit = values[segment.charCodeAt(at)];
        number |= (digit & 31) << shift;
        shift += 5;
        if (digit & 32) continue;
        sums[field++] += number & 1 ? -(number >> 1) : number >> 1;
        number = shift = 0;
      }
      if (field >= 4) fields.push(line, sums[0], sums[1], sums[2], sums[3]);
    }
  });
  return new Int32Array(fields);
}

/** Maps a position in the bundle to the original source. Lines and columns count from 1. */
function original(position, line, column) {
  let [low, high] = [0, mappings.length / STRIDE];
  while (low < high) {
    const middle = (low + high) >> 1;
    const isBefore = (mappings[middle * STRIDE] - (line - 1) || mappings[middle * STRIDE + 1] - (column - 1)) <= 0;
    if (isBefore) low = middle + 1;
    else high = middle;
  }
  // For an unmapped position, use the first mapping on the same line, or else the previous mapping.
  const isBeforeFirst = mappings[(low - 1) * STRIDE] !== line - 1 && mappings[low * STRIDE] === line - 1;
  const at = (isBeforeFirst ? low : low - 1) * STRIDE;
  if (at < 0) return position;
  return `${sourceMap?.sources[mappings[at + 2]]}:${mappings[at + 3] + 1}:${mappings[at + 4] + 1}`;
}

/** Returns the descriptor of an own or inherited property, whose `value` can be read without calling a getter. */
export function propertyOf(object, key) {
  for (; object !== null; object = Object.getPrototypeOf(object)) {
    const found = Object.getOwnPropertyDescriptor(object, key);
    if (found) return found;
  }
}

/** Replaces the positions in the bundle that a text names with those in the original source. */
export const withSourcePositions = (text) => (mappings.length > 0 ? text.replace(IN_BUNDLE, original) : text);

/** Formats an error with its stack trace, without the runtime's frames. */
export function errorText(error) {
  const message = `${error.message ?? ""}`;
  // The message may have lines that look like frames, such as the trace of another error.
  const frames = `${error.stack ?? ""}`
    .replace(message.includes("\n") ? message : "", "")
    .split("\n")
    .filter((line) => /^\s+at /.test(line) && !/[( ]orama:|\(native\)/.test(line));
  const code = propertyOf(error, "code")?.value;
  const head = `${error.name}${typeof code === "string" ? ` [${code}]` : ""}${message && `: ${message}`}`;
  return [head, ...frames.map(withSourcePositions)].join("\n");
}
