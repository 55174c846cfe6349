// The workflow that introduces the feature, with a payment provider that only takes notes.
import { db, sql } from "orama";

/** @param {number} order */
async function charge(order) {
  await db.exec("INSERT INTO notes (subject, note) VALUES ('order', 'charge')");
  return { id: `payment-${order}` };
}

/** @param {{ id: string }} payment */
async function refund(payment) {
  await db.exec("INSERT INTO notes (subject, note) VALUES ('order', ?)", `refund ${payment.id}`);
}

/** @type {import("orama").Handlers} */
export default {
  async workflow({ order }, step) {
    const payment = await step.do("charge", { retries: 5 }, () => charge(order));
    await step.transaction("record", sql`UPDATE orders SET paid = ${payment.id} WHERE id = ${order}`);
    const shipped = await step.waitFor("shipped", { timeout: "3d" });
    if (!shipped) await step.do("refund", () => refund(payment));
  },
};
