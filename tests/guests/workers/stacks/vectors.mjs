// Compares the vector functions with the extension sqlite-vec.
import { equal, ok } from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { ORAMA, requirePackage } from "./harness.mjs";

const reference = new DatabaseSync(":memory:", { allowExtension: true });
requirePackage("sqlite-vec").load(reference);
const sql = `WITH given(a, b) AS (VALUES (vec_f32(?), ?))
  SELECT vec_distance_cosine(a, b) cosine, vec_distance_l1(a, b) l1, vec_distance_l2(a, b) l2, hex(a) bytes, vec_length(b) length,
    vec_to_json(a) json, vec_distance_l2(vec_normalize(a), vec_normalize(b)) normalized FROM given`;
for (const length of [1, 2, 3, 7, 8, 9, 16, 33, 384, 1536]) {
  const args = [1, 2].map((factor) =>
    JSON.stringify(Array.from({ length }, (_, n) => +(9 * Math.sin(factor * (n + length) ** 2)).toFixed(5))),
  );
  const headers = { authorization: `Bearer ${process.env.ORAMA_TOKEN}` };
  const response = await fetch(`${ORAMA}/v1/rqlite/query`, {
    method: "POST",
    headers,
    body: JSON.stringify({ sql, args }),
  });
  const [row] = (await response.json()).items;
  for (const [name, expected] of Object.entries(reference.prepare(sql).get(...args))) {
    if (typeof expected === "string") equal(row[name], expected);
    else
      ok(
        Math.abs(row[name] - expected) <= 1e-5 * Math.max(expected, 1),
        `${name} of ${length}: ${row[name]}, not ${expected}`,
      );
  }
}
