// A D1 binding that is not called `DB`.
import { outcomes } from "../helpers.js";

const summary = ({ success, results, meta }) => ({ success, results, changes: meta.changes });

export default {
  async "statements and value types"({ DATA }) {
    await DATA.exec("CREATE TABLE d1_values (id INTEGER PRIMARY KEY, value)");
    const insert = DATA.prepare("INSERT INTO d1_values (value) VALUES (?)");
    const select = DATA.prepare("SELECT * FROM d1_values WHERE id > ?1 ORDER BY id");
    const values = ["é😀", "", 7, -1.5, 2 ** 53 - 1, null, true, new Uint8Array([0, 255]).buffer, undefined, {}, 1n];
    return outcomes([
      ...values.map((value) => async () => (await insert.bind(value).run()).meta.last_row_id),
      () => select.bind(0).all().then(summary),
      () => select.bind(5).raw({ columnNames: true }),
      () => select.bind(0).first(),
      () => select.bind(0).first("value"),
      () => select.bind(0).first("absent"),
      () => select.bind(99).first(),
      () => select.all(),
      () => DATA.withSession().prepare("SELECT count(*) AS n FROM d1_values").first("n"),
      () => DATA.prepare("SELECT * FROM absent").all(),
    ]);
  },

  async "a batch is a transaction"({ DATA }) {
    await DATA.exec("CREATE TABLE d1_names (name TEXT NOT NULL UNIQUE)");
    const insert = DATA.prepare("INSERT INTO d1_names VALUES (?) RETURNING name");
    const select = DATA.prepare("SELECT name FROM d1_names ORDER BY name");
    const batch = async (names) => (await DATA.batch([...names.map((name) => insert.bind(name)), select])).map(summary);
    return outcomes([["a", "b"], ["c", "a"], ["d", null], []], batch);
  },
};
