// Records each cron tick, event and workflow run in the database.
import { db, sql } from "orama";

export default {
  async workflow({ id, delay }, step) {
    await step.sleep("pause", delay);
    await step.transaction("record", sql`INSERT INTO seen VALUES ('run', ${id})`);
  },
  async scheduled() {
    await db.exec`INSERT INTO seen VALUES ('tick', '')`;
  },
  async message({ data }) {
    await db.exec`INSERT INTO seen VALUES ('event', ${data})`;
  },
};
