// stripe: create a customer and verify a webhook
import Stripe from "stripe";

export default {
  async fetch(_request, env) {
    const { hostname: host, port } = new URL(env.SERVICE_URL);
    const stripe = new Stripe(env.API_KEY, { host, port, protocol: "http", telemetry: false });
    const customer = await stripe.customers.create({ email: "ada@example.com", metadata: { plan: "pro" } });
    const payload = JSON.stringify({ id: "evt_1", object: "event" });
    const header = await stripe.webhooks.generateTestHeaderStringAsync({ payload, secret: "whsec" });
    return Response.json([customer.id, await stripe.webhooks.constructEventAsync(payload, header, "whsec")]);
  },
};
