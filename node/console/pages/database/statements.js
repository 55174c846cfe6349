// Splits a script into statements, and tells which of them read, write or destroy data.

/** A comment, a quoted text or name, a word, or any other character. A doubled quote reads as two tokens. */
const TOKEN = /--[^\n]*|\/\*.*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|[\w$\x80-\ufefe]+|\S/gs;

/** @typedef {{ sql: string, isRead: boolean, warning: string | undefined, verb: string, nth: number }} Statement */

/** @param {string} script @returns {Statement[]} */
export function statementsOf(script) {
  /** @type {Statement[]} */
  const statements = [];
  /** The tokens of the current statement that are outside parentheses. @type {string[]} */
  let words = [];
  let [start, end, depth] = [0, 0, 0];
  function finish() {
    if (words.length)
      statements.push({ sql: script.slice(start, end), nth: statements.length + 1, ...classify(words) });
    [words, depth] = [[], 0];
  }
  for (const { 0: token, index } of script.matchAll(TOKEN)) {
    if (token.startsWith("--") || token.startsWith("/*")) continue;
    // Semicolons in a trigger's body do not end the statement.
    const isInTrigger = () =>
      /^CREATE (TEMP\w* )?TRIGGER/.test(words.slice(0, 3).join(" ")) && words.slice(-2).join("") !== ";END";
    if (token === ";" && !isInTrigger()) {
      finish();
      continue;
    }
    if (!words.length) start = index;
    end = index + token.length;
    if (!depth) words.push(token.toUpperCase());
    depth = Math.max(depth + Number(token === "(") - Number(token === ")"), 0);
  }
  finish();
  return statements;
}

/** Drops a `BEGIN` and `COMMIT` around a script, which is one transaction anyway. @param {Statement[]} statements */
export function withoutTransaction(statements) {
  const isWrapped = statements[0]?.verb === "BEGIN" && ["COMMIT", "END"].includes(statements.at(-1)?.verb ?? "");
  const inner = isWrapped ? statements.slice(1, -1) : statements;
  if (inner.some(({ verb }) => ["BEGIN", "COMMIT", "END", "ROLLBACK"].includes(verb)))
    throw new Error(
      "A script is one transaction, so it takes BEGIN and COMMIT only around all of it. Nothing was run.",
    );
  return inner;
}

/** @param {string[]} all */
function classify(all) {
  // Each common table expression ends in a parenthesis, and the verb follows the last one.
  const isVerb = (/** @type {string} */ word, /** @type {number} */ at) =>
    all[at - 1] === "(" && word !== "," && word !== "AS";
  const words = all[0] === "WITH" ? all.slice(Math.max(all.findIndex(isVerb), 0)) : all;
  const [verb] = words;
  const rows = words.includes("WHERE") ? "the matching rows" : "every row";
  const has = (/** @type {string} */ first, /** @type {string} */ second) =>
    words.some((word, at) => word === first && words[at + 1] === second);
  const overwrites = "May overwrite existing rows";
  /** @type {Record<string, string | false>} */
  const warnings = {
    DROP: `Drops this ${words[1]?.toLowerCase()}`,
    DELETE: `Deletes ${rows}`,
    UPDATE: `Overwrites values in ${rows}`,
    ALTER: words.includes("DROP") && "Drops a column or a constraint",
    REPLACE: overwrites,
    INSERT: (has("OR", "REPLACE") || has("DO", "UPDATE")) && overwrites,
  };
  const isRead = ["SELECT", "VALUES", "EXPLAIN"].includes(verb) || (verb === "PRAGMA" && !words.includes("="));
  return {
    isRead,
    warning: warnings[verb] || undefined,
    verb: words.includes("TO") && verb === "ROLLBACK" ? "" : verb,
  };
}
