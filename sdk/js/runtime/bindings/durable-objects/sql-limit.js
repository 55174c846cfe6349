// `ORDER BY` and `LIMIT` on `DELETE` and `UPDATE`. workerd's SQLite has them, but the parser of the amalgamation was
// generated without. So they become a subquery for the rowids, as they do inside SQLite.

/** Comments, strings, quoted names, parameters and words, or any other character but white space. */
const TOKEN = /--.*|\/\*[\s\S]*?(?:\*\/|$)|'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|[?:@$]?[\w$\u0080-\uffff]+|\S/g;

/**
 * Splits off the first statement. Its parameters get their numbers, because the clauses will change places.
 * @param {string} sql
 */
function scan(sql) {
  /** @type {{ word: string, start: number, end: number }[]} The tokens of `text` outside of parentheses. */
  const words = [];
  const numbers = new Map();
  let text = "";
  let copied = 0;
  let depth = 0;
  let highest = 0;
  for (const { 0: token, index } of sql.matchAll(TOKEN)) {
    if (token === ";") return { text, words, rest: sql.slice(index) };
    text += sql.slice(copied, index);
    copied = index + token.length;
    if (token.startsWith("--") || token.startsWith("/*")) {
      text += " ";
    } else if ("?:@$".includes(token[0])) {
      const number = token[0] === "?" ? Number(token.slice(1)) || highest + 1 : (numbers.get(token) ?? highest + 1);
      numbers.set(token, number);
      highest = Math.max(highest, number);
      text += `?${number}`;
    } else {
      if (token === "(") depth++;
      if (depth === 0) words.push({ word: token.toUpperCase(), start: text.length, end: text.length + token.length });
      if (token === ")") depth--;
      text += token;
    }
  }
  return { text, words, rest: "" };
}

/**
 * Rewrites the first statement of the SQL. Undefined unless it is a `DELETE` or `UPDATE` of one table with a `LIMIT`.
 * @param {string} sql
 */
export function withoutLimitClause(sql) {
  const { text, words, rest } = scan(sql);
  const find = (...wanted) => words.find(({ word }) => wanted.includes(word));
  const verb = find("DELETE", "UPDATE", "INSERT", "REPLACE", "SELECT", "CREATE");
  if (!verb || !find("LIMIT")) return undefined;
  const isUpdate = verb.word === "UPDATE";
  const joins = words.some(({ word }, at) => word === "FROM" && words[at - 1]?.word !== "DISTINCT");
  if (isUpdate ? joins || !find("SET") : verb.word !== "DELETE") return undefined;

  const startOf = (...wanted) => find(...wanted)?.start;
  const order = startOf("ORDER", "LIMIT");
  const returning = startOf("RETURNING") ?? order;
  const where = startOf("WHERE") ?? returning;
  // The table follows `UPDATE`, `UPDATE OR IGNORE` and the like, or `DELETE FROM`.
  const at = words.indexOf(verb);
  const beforeTable = words[isUpdate ? (words[at + 1].word === "OR" ? at + 2 : at) : at + 1];
  const table = text.slice(beforeTable.end, isUpdate ? startOf("SET") : where);
  const rowids = `SELECT _rowid_ FROM ${table} ${text.slice(where, returning)} ${text.slice(order)}`;
  return `${text.slice(0, where)} WHERE _rowid_ IN (${rowids}) ${text.slice(returning, order)}${rest}`;
}
