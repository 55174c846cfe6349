// Mocks of the services that the cases call, on loopback.
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

const WORDS = ["Hello", ", ", "wörld"];

const completion = [...WORDS.map((content) => ({ delta: { content } })), { delta: {}, finish_reason: "stop" }]
  .map((choice) => `data: ${JSON.stringify({ id: "1", model: "mock", choices: [{ index: 0, ...choice }] })}\n\n`)
  .concat("data: [DONE]\n\n");

const message = [
  { type: "message_start", message: { id: "1", role: "assistant", content: [], usage: {} } },
  { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } },
  ...WORDS.map((text) => ({ type: "content_block_delta", index: 0, delta: { type: "text_delta", text } })),
  { type: "content_block_stop", index: 0 },
  { type: "message_stop" },
].map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`);

const EVENTS = { "/v1/chat/completions": completion, "/v1/messages": message };
const BODIES = {
  "/rest/v1/countries": [{ id: 1, name: "Österreich" }],
  "/v1/customers": { id: "cus_1", object: "customer" },
  "/bucket/a": "content",
  "/pipeline": [{ result: 7 }],
  "/emails": { id: "email_1" },
  "/repos/o/r/issues": { number: 1 },
};

async function listen(server) {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return server.address().port;
}

/** Starts the mocks. `received` collects the HTTP requests, so that they can be compared too. */
export async function startServices() {
  const received = [];
  const http = createServer(async (request, response) => {
    const path = request.url.split("?")[0];
    // The client gives up, perhaps before this request arrives.
    if (path === "/never") return;
    const body = await text(request);
    // An AWS signature depends on the time.
    const credential = request.headers.authorization?.replace(/\/\d{8}\/.*/, "") ?? request.headers["x-api-key"];
    received.push([request.method, request.url, credential, request.headers["content-type"], body]);
    if (path in EVENTS) {
      response.writeHead(200, { "content-type": "text/event-stream" });
      for (const event of EVENTS[path]) response.write(await setTimeout(5, event));
      return response.end();
    }
    const reply = path === "/echo" ? body : JSON.stringify(BODIES[path]);
    response.writeHead(reply ? 200 : 404, { "content-type": "application/json" }).end(reply);
  });
  // PostgreSQL's AuthenticationOk and ReadyForQuery.
  const ready = Buffer.from("5200000008000000005a0000000549", "hex");
  const postgres = createTcpServer((socket) => socket.on("error", () => {}).once("data", () => socket.write(ready)));
  const env = {
    SERVICE_URL: `http://127.0.0.1:${await listen(http)}`,
    POSTGRES_PORT: `${await listen(postgres)}`,
    RSA_KEY: generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ type: "pkcs8", format: "pem" }),
    API_KEY: "mock-key",
    AUTH_SECRET: "Vq3xk1u9T0bZr7mYc5NfLw8sHd2gPa6E",
  };
  return { env, received };
}
