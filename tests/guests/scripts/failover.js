// A workflow of five steps, and a handler for keyed invocations. Both record what they do in the database.
import { db, sql } from "orama";

const pause = () => new Promise((resolve) => setTimeout(resolve, Math.random() * 100));

export default {
  async workflow({ run }, step) {
    const effect = (name, value) => step.transaction(name, sql`INSERT INTO effects VALUES (${run}, ${name}, ${value})`);
    await effect("reserve", null);
    const payment = await step.do("charge", () => pause().then(() => crypto.randomUUID()));
    await effect("record", payment);
    await step.sleep("pack", "500ms");
    await effect("ship", payment);
    return payment;
  },

  async fetch(request) {
    const [key, n] = await request.json();
    await pause();
    await db.exec`INSERT INTO seen VALUES (${key}, ${n})`;
    const { attempts } = await db.first`SELECT count(*) AS attempts FROM seen WHERE key = ${key} AND n = ${n}`;
    if (n % 12 === 1 && attempts === 1) throw new Error("its successors have to wait for the retry");
    return Response.json(n);
  },
};
