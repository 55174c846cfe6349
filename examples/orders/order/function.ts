// Takes an order through payment and shipping, and refunds it if it is not shipped. The run's ID is the order's ID.
import { type Handlers, sql } from "orama";
import { fakeCharge, fakeRefund, fakeRequestShipment } from "./fake-services.ts";

export default {
  async workflow({ item, cents }, step) {
    await step.transaction(
      "place",
      sql`INSERT INTO orders(id, item, cents, status) VALUES(${step.id}, ${item}, ${cents}, 'placed')`,
    );
    // If the charge fails for good, so does the run. `orama workflow retry` continues from here.
    const payment = await step.do("charge", { retries: 5 }, ({ key }) => fakeCharge(cents, key));
    await step.transaction(
      "mark paid",
      sql`UPDATE orders SET status = 'paid', payment = ${payment.id} WHERE id = ${step.id}`,
    );

    let shipment: { tracking?: string } | null = null;
    try {
      await step.do("request shipment", ({ key }) => fakeRequestShipment(item, key));
      shipment = await step.waitFor("shipped", { timeout: "3d" });
    } catch {
      // The step has recorded the error. The order is refunded, as it is after the timeout.
    }

    if (!shipment) await step.do("refund", { retries: 20 }, ({ key }) => fakeRefund(payment.id, key));
    const status = shipment ? "shipped" : "refunded";
    await step.transaction(
      "close",
      sql`UPDATE orders SET status = ${status}, tracking = ${shipment?.tracking ?? null} WHERE id = ${step.id}`,
    );
    return { status };
  },
} satisfies Handlers<{ item: string; cents: number }>;
