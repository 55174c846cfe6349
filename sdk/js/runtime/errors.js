// Stack traces, mapped to the original source files through the source map.
import sourceMap from "./source-map.js";

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const [COMMA, SEMICOLON] = [44, 59];
const IN_BUNDLE = /function\.bundle\.js:(\d+):(\d+)/g;
/** A cursor is a mapping and the offset in `mappings` after it. These are the indexes of its fields. */
const [LINE, COLUMN, SOURCE, SOURCE_LINE, SOURCE_COLUMN, OFFSET, CURSOR_LENGTH] = [0, 1, 2, 3, 4, 5, 6];
/** The least distance in `mappings` between two checkpoints. */
const CHECKPOINT_DISTANCE = 128;

const digits = new Int8Array(128);
for (let value = 0; value < 64; value++) digits[BASE64.charCodeAt(value)] = value;

/** Differences in base64 VLQ. They stay encoded, because a large bundle has a million mappings. */
const mappings = sourceMap?.mappings ?? "";
/** Cursors from which a lookup decodes, one after the other. The first is before all mappings. */
const checkpoints = readCheckpoints();

function readCheckpoints() {
  const cursors = new Int32Array((Math.floor(mappings.length / CHECKPOINT_DISTANCE) + 1) * CURSOR_LENGTH);
  const cursor = [0, 0, 0, 0, 0, 0];
  let end = CURSOR_LENGTH;
  for (; advance(cursor, cursor[OFFSET] + CHECKPOINT_DISTANCE); end += CURSOR_LENGTH) cursors.set(cursor, end);
  return cursors.subarray(0, end);
}

/**
 * Moves the cursor to the next mapping that ends at `minOffset` or later. Returns false if there is none.
 * @param {number[]} cursor
 * @param {number} minOffset
 */
function advance(cursor, minOffset) {
  const { length } = mappings;
  let field = COLUMN;
  for (let at = cursor[OFFSET], number = 0, shift = 0; at <= length; at++) {
    const code = at < length ? mappings.charCodeAt(at) : COMMA;
    if (code === COMMA || code === SEMICOLON) {
      if (field > SOURCE_COLUMN && at >= minOffset) {
        cursor[OFFSET] = at;
        return true;
      }
      field = COLUMN;
      if (code === COMMA) continue;
      cursor[LINE]++;
      cursor[COLUMN] = 0;
      continue;
    }
    const digit = digits[code];
    number |= (digit & 31) << shift;
    shift += 5;
    if (digit & 32) continue;
    // A segment may have another number, for a name.
    if (field <= SOURCE_COLUMN) cursor[field++] += number & 1 ? -(number >> 1) : number >> 1;
    number = shift = 0;
  }
  return false;
}

/** Maps a position in the bundle to the original source. Lines and columns count from 1. */
function original(position, line, column) {
  /** @type {(cursors: ArrayLike<number>, at: number) => boolean} */
  const isBefore = (cursors, at) => (cursors[at + LINE] - (line - 1) || cursors[at + COLUMN] - (column - 1)) <= 0;
  let [low, high] = [1, checkpoints.length / CURSOR_LENGTH];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isBefore(checkpoints, middle * CURSOR_LENGTH)) low = middle + 1;
    else high = middle;
  }
  const cursor = [...checkpoints.subarray((low - 1) * CURSOR_LENGTH, low * CURSOR_LENGTH)];
  let found = low > 1 ? cursor.slice() : undefined;
  while (advance(cursor, 0)) {
    if (!isBefore(cursor, 0)) {
      // For an unmapped position, use the first mapping on the same line, or else the previous mapping.
      if (cursor[LINE] === line - 1 && found?.[LINE] !== line - 1) found = cursor;
      break;
    }
    found = cursor.slice();
  }
  if (!found) return position;
  return `${sourceMap?.sources[found[SOURCE]]}:${found[SOURCE_LINE] + 1}:${found[SOURCE_COLUMN] + 1}`;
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
