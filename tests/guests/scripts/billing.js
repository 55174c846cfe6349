// A billing run: one step lists the customers, and two steps with results of 1 KiB follow for each.
import { sql } from "orama";

const receipt = (id) => String(id).padEnd(1024, ".");

export default {
  async workflow({ count, parallel }, step) {
    const customers = await step.do("list", () =>
      Array.from({ length: count }, (_, id) => ({ id, email: `customer-${id}@example.com`, plan: "standard" })),
    );
    async function bill({ id }) {
      const charge = await step.do(`charge ${id}`, () => receipt(id));
      const invoice = await step.do(`invoice ${id}`, () => charge);
      return invoice === receipt(id) ? 1 : 0;
    }
    let billed = 0;
    if (parallel) for (const one of await Promise.all(customers.map(bill))) billed += one;
    else for (const customer of customers) billed += await bill(customer);
    await step.transaction("total", sql`INSERT INTO totals VALUES (${billed})`);
    return billed;
  },
};
