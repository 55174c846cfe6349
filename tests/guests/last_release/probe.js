// See probe.go. It has no handler `frame`, so plain frames reach `fetch`.
import { caller, fail, invoke, invokeAsync, publish, requestId, secret, socketClient, trigger, workflows } from "orama";

export const OUTPUT = '{"output":"é"}';
const HEADERS = { "Content-Type": "text/plain", "Set-Cookie": "seen=1", Location: "/next" };
/** "hello" in gzip. */
const COMPRESSED = "1f8b0800000000000003cb48cdc9c9070086a6103605000000";

const encode = (text) => new TextEncoder().encode(text);
const describe = ({ method, url, headers, client }) => ({ method, url, headers: Object.fromEntries(headers), client });

export async function report(moment, input, request, details) {
  const seen = {
    moment,
    trigger: trigger(),
    wallet: caller().wallet,
    subject: caller().subject,
    claim: caller().claim("role"),
    request_id: requestId(),
    client_id: socketClient(),
    request: request && describe(request),
    input: input.trim(),
    input_bytes: encode(input).length,
    details,
  };
  const response = await fetch(secret("REPORTS"), { method: "POST", body: JSON.stringify(seen) });
  await response.text();
}

const respond = (body) => new Response(body, { status: 201, headers: HEADERS });

/** Each returns a response, or nothing for the usual output. */
export const commands = {
  output() {},
  text: () => new Response("no JSON"),
  reject: () => fail(404, "no such item"),
  fail() {
    throw new Error("on purpose");
  },
  respond: () => respond("the body"),
  "respond-and-output": () => respond(OUTPUT),
  "not-found": () => new Response("no such page", { status: 404, headers: HEADERS }),
  compress(request) {
    if (!request.headers.get("Accept-Encoding")?.includes("gzip")) return new Response("hello");
    const options = { status: 201, headers: { "Content-Encoding": "gzip" }, encodeBody: "manual" };
    return new Response(Uint8Array.fromHex(COMPRESSED), options);
  },
  stream() {
    async function start(controller) {
      controller.enqueue(encode("one "));
      // A body that is complete at once would not be streamed.
      await new Promise((resolve) => setTimeout(resolve, 50));
      controller.enqueue(encode("two"));
      controller.close();
    }
    return respond(new ReadableStream({ start }));
  },
  invoke: async () => new Response(await invoke("probe", encode("respond-and-output"), "text")),
  "invoke-async": () => invokeAsync("probe", encode("respond-and-output")),
  publish: () => publish("news", OUTPUT),
  async "start-workflow"() {
    await workflows.start("probe", "é");
  },
};

export default {
  async fetch(request, env) {
    const input = request.headers.has("Upgrade") && trigger() === "http" ? "" : await request.text();
    const command = new URL(request.url).searchParams.get("command") ?? input.trim();
    await report(command, input, request);
    return (await commands[command](request, env)) ?? new Response(OUTPUT);
  },
  message: (event) => report("event", JSON.stringify(event)),
  scheduled: ({ cron, scheduledTime }) => report("event", JSON.stringify({ cron, timestamp: scheduledTime })),
  async workflow(input, step) {
    const stored = await step.do("store", () => input);
    await step.do("report", ({ attempt }) => report("step", stored, undefined, { attempt }));
  },
};
