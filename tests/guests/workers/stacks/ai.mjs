// `env.AI` against a mock of an OpenAI-compatible server. With the argument "provider", through workers-ai-provider.
import { deepStrictEqual, equal, match } from "node:assert/strict";
import { once } from "node:events";
import { renameSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { send } from "../assets/client.mjs";
import { getJson, ORAMA, orama, project } from "./harness.mjs";

const usage = { prompt_tokens: 1, completion_tokens: 2, total_tokens: 3 };
const call = { id: "c1", type: "function", function: { name: "weather", arguments: '{"city":"Oslo"}' } };
let received;

/** Repeats the last message, or calls the tool. */
async function model(request, response) {
  const { input, messages, tools, stream } = (received = await json(request));
  if (request.url === "/v1/embeddings")
    return response.end(
      JSON.stringify({ data: input.map((text, index) => ({ index, embedding: [text.length, 0] })).reverse() }),
    );
  const { role, content } = messages.at(-1);
  if (content === "denied") return response.writeHead(401).end(`wrong key: ${request.headers.authorization}`);
  const isCall = tools && role !== "tool";
  const finish_reason = isCall ? "tool_calls" : "stop";
  if (!stream)
    return response.end(
      JSON.stringify({ usage, choices: [{ finish_reason, message: isCall ? { tool_calls: [call] } : { content } }] }),
    );
  const parts = [
    { ...call, function: { name: "weather" } },
    ...Array.from(call.function.arguments, (part) => ({ function: { arguments: part } })),
  ];
  const deltas = isCall
    ? parts.map((part) => ({ tool_calls: [{ index: 0, ...part }] }))
    : Array.from(content, (part) => ({ content: part }));
  const chunks = deltas.map((delta) => ({ choices: [{ delta }] }));
  if (content !== "cut") chunks.push({ choices: [{ delta: {}, finish_reason }] }, { choices: [], usage });
  for (const byte of Buffer.from(chunks.map((chunk) => `: ping\r\ndata: ${JSON.stringify(chunk)}\r\n\r\n`).join("")))
    response.write(Uint8Array.of(byte));
  response.end();
}

async function useServer(host) {
  const server = createServer(model).listen(0, host).unref();
  await once(server, "listening");
  orama(dir, "secrets", "set", "WORKERS_AI_URL", `http://${host}:${server.address().port}/v1/`);
}

const hasProvider = process.argv[3] === "provider";
const dir = project("ai", hasProvider ? "stacks" : "npm");
if (hasProvider) renameSync(`${dir}/provider.js`, `${dir}/worker.js`);
orama(dir, "deploy");
orama(dir, "secrets", "set", "WORKERS_AI_KEY", "key-of-the-test");
await useServer("127.0.0.1");

if (hasProvider) {
  const texts = ["héllo", "héllo", "rain in Oslo", "rain in Oslo"];
  deepStrictEqual(await getJson(ORAMA, "/"), [
    ...texts.map((text) => [text, "stop", true]),
    [
      [1, 0],
      [2, 0],
    ],
  ]);
} else {
  const run = async (inputs, name = "@cf/chat") =>
    JSON.parse((await send(ORAMA, { path: "/", method: "POST", body: JSON.stringify([name, inputs]) })).body);
  equal((await run({ prompt: "é", temperature: 0, model: "dear" })).response, "é");
  deepStrictEqual(received, { model: "chat", temperature: 0, messages: [{ role: "user", content: "é" }] });
  match(
    await run({ prompt: "aé", stream: true }),
    /^data: \{"response":"a".*\n\ndata: \{"response":"é".*data: \[DONE\]\n\n$/s,
  );
  deepStrictEqual(
    (await run({ prompt: "[1]", response_format: { type: "json_schema", json_schema: { type: "array" } } })).response,
    [1],
  );
  const [called] = (await run({ prompt: "a", tools: [{ name: "weather" }] })).tool_calls;
  deepStrictEqual([called.name, called.arguments], ["weather", { city: "Oslo" }]);
  await run({
    messages: [
      { role: "assistant", content: JSON.stringify(called) },
      { role: "tool", content: "rain" },
    ],
  });
  deepStrictEqual(received.messages[0].tool_calls, [{ ...call, id: received.messages[1].tool_call_id }]);
  const ask = (name, city) => ({ role: "assistant", content: JSON.stringify({ name, arguments: { city } }) });
  const results = ["weather", "time", "weather"].map((name) => ({ role: "tool", name, content: "x" }));
  await run({ messages: [ask("time", "Bern"), ask("weather", "Oslo"), ask("weather", "Rome"), ...results] });
  deepStrictEqual(
    received.messages.flatMap((message) => message.tool_calls?.[0].function.arguments ?? []),
    ["{}", '{"city":"Bern"}', "{}"],
  );
  deepStrictEqual(await run({ text: ["a", "bc"] }, "@cf/embed"), {
    shape: [2, 2],
    data: [
      [1, 0],
      [2, 0],
    ],
  });

  match(await run({ prompt: "cut", stream: true }), /ended its stream early/);
  match(await run({ prompt: "denied" }), /returned 401: wrong key: Bearer \[hidden\]/);
  match(await run({ prompt: "a" }, "constructor"), /WORKERS_AI_MODELS has no entry/);
  match(await run({ prompt: "a", image: [1] }), /`image` is not supported/);
  // The node allows only 127.0.0.1.
  await useServer("127.0.0.2");
  received = undefined;
  match(await run({ prompt: "a" }), /Error/);
  equal(received, undefined);
}
process.exit();
