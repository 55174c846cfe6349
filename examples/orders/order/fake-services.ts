// Stand-ins for a payment provider and a warehouse, which only write to the log. A real shop would call `fetch` here,
// and send `key` as the idempotency key, because a step can run more than once.
import { NonRetryableError } from "orama";

export async function fakeCharge(cents: number, key: string) {
  if (cents > 100_000) throw new NonRetryableError("the card was declined");
  console.log(`charged ${cents} cents`);
  return { id: `pay-${key.slice(-12)}` };
}

export async function fakeRefund(payment: string, key: string) {
  console.log(`refunded ${payment}, with the key ${key}`);
}

export async function fakeRequestShipment(item: string, key: string) {
  if (item === "unicorn") throw new NonRetryableError("out of stock");
  console.log(`asked the warehouse for ${item}, with the key ${key}`);
}
