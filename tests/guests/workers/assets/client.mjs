// An HTTP client that, unlike `fetch`, can set `Host` and `Sec-Fetch-Mode`.
import { once } from "node:events";
import { request } from "node:http";
import { text } from "node:stream/consumers";

export const HOST = "ns-shop.example.com";

/** @param {string} server @param {{ path: string, method?: string, headers?: object, body?: string }} options */
export async function send(server, { body, headers, ...options }) {
  const sent = request(server, { ...options, agent: false, headers: { host: HOST, ...headers } }).end(body);
  const [response] = await once(sent, "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}
