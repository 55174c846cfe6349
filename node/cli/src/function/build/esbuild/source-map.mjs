// Makes the source map of a bundle smaller.
import { join, relative } from "node:path";

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** Encodes a number as base64 VLQ, the format of source maps. */
function vlq(number) {
  let [rest, text] = [number < 0 ? 1 - 2 * number : 2 * number, ""];
  for (; rest >= 32; rest >>= 5) text += BASE64[32 | (rest & 31)];
  return text + BASE64[rest];
}

/** Decodes the numbers of one segment of a source map. */
function numbers(segment) {
  return segment.match(/[g-z0-9+/]*[A-Za-f]/g).map((digits) => {
    const value = [...digits].reduceRight((sum, digit) => sum * 32 + (BASE64.indexOf(digit) & 31), 0);
    return value & 1 ? -(value >> 1) : value >> 1;
  });
}

/** Rewrites a source path to lie inside its package. Some source maps, such as drizzle-orm's, point outside. */
const within = (dir, source) => join(dir, relative(dir, source).replace(/^(\.\.\/)+/, ""));

/** Keeps one position per line for the code of packages, because a function holds its source map in memory. */
export function thinned({ version, sources, mappings }, code) {
  const codeLines = code.split("\n");
  const names = [];
  let packageDir;
  // The column in the bundle, and the original file, line and column. Segments store the differences.
  const position = [0, 0, 0, 0];
  let written = [0, 0, 0, 0];
  const lines = mappings.split(";").map((line, index) => {
    // esbuild writes the path of each file above its code. Its other comments there are annotations.
    const file = /^\/\/ (?!@__)(.+)/.exec(codeLines[index])?.[1];
    if (file) packageDir = /^(?!shim:).*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0];
    const kept = [];
    position[0] = written[0] = 0;
    for (const segment of line.match(/[^,]+/g) ?? []) {
      for (const [field, difference] of numbers(segment).slice(0, 4).entries()) position[field] += difference;
      const source = sources[position[1]];
      names[position[1]] ??= packageDir ? within(packageDir, source) : source;
      if (kept.length > 0 && /^shim:|node_modules\//.test(names[position[1]])) continue;
      kept.push(position.map((value, field) => vlq(value - written[field])).join(""));
      written = [...position];
    }
    return kept.join(",");
  });
  return { version, sources: sources.map((source, index) => names[index] ?? source), mappings: lines.join(";") };
}
