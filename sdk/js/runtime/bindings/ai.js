// `env.AI`: text generation and embeddings from an OpenAI-compatible server, through an ordinary `fetch`.
import { encode } from "../bytes.js";
import { TextDecoderStream } from "../encoding.js";
import { processEnvironment } from "../environment.js";
import { fetch } from "../fetch.js";
import { Response } from "../response.js";
import { TransformStream } from "../streams/transform.js";
import { chatChunk, chatRequest, chatResult } from "./ai-format.js";

const GUIDE = "see docs/guides/workers-ai.md";
const DETAIL_MAX = 500;
/** Inputs and options of other tasks. Ignoring one would give a wrong result. */
// biome-ignore format: a list of names
const UNSUPPORTED = [
  "audio", "contexts", "functions", "height", "image", "image_b64", "lang", "lora", "num_steps", "queueRequest", "raw",
  "requests", "speaker", "steps", "target_lang", "websocket", "width",
];

/** @param {string} message */
const aiError = (message) => Object.assign(new Error(message), { name: "AiError" });

/** Some servers quote the API key in their errors. @param {string} problem @param {string} detail */
function serverError(problem, detail) {
  const key = processEnvironment.WORKERS_AI_KEY;
  return aiError(
    `the model server ${problem}: ${(key ? detail.replaceAll(key, "[hidden]") : detail).slice(0, DETAIL_MAX)}`,
  );
}

/** @param {string} name */
function modelOf(name) {
  let models;
  try {
    models = new Map(Object.entries(JSON.parse(processEnvironment.WORKERS_AI_MODELS ?? "{}")));
  } catch {
    throw aiError(`WORKERS_AI_MODELS must be a JSON object: ${GUIDE}`);
  }
  // A name may come from an end user, who must not choose among all models of the server.
  if (typeof models.get(name) === "string") return models.get(name);
  throw aiError(`WORKERS_AI_MODELS has no entry for the model ${JSON.stringify(name)}: ${GUIDE}`);
}

/** @param {string} path @param {string} name @param {object} body @param {AbortSignal} [signal] */
async function post(path, name, body, signal) {
  const { WORKERS_AI_URL: base, WORKERS_AI_KEY: key } = processEnvironment;
  if (!URL.canParse(base)) throw aiError(`set WORKERS_AI_URL to the URL of an OpenAI-compatible API: ${GUIDE}`);
  const url = new URL(base);
  url.pathname = url.pathname.replace(/\/?$/, path);
  const headers = { "content-type": "application/json", ...(key && { authorization: `Bearer ${key}` }) };
  const response = await fetch(url, {
    method: "POST",
    headers,
    signal,
    body: JSON.stringify({ ...body, model: modelOf(name) }),
  });
  if (response.ok) return response;
  throw Object.assign(serverError(`returned ${response.status}`, await response.text()), { status: response.status });
}

/** @param {Response} response @param {(json: any) => object} convert */
async function resultOf(response, convert) {
  const text = await response.text();
  try {
    return convert(JSON.parse(text));
  } catch {
    throw serverError("returned an unexpected response", text);
  }
}

/** Converts server-sent events. Each chunk is one whole event, which many clients rely on. */
function events() {
  let rest = "";
  let isComplete = false;
  /** @param {string} text @param {any} controller */
  function transform(text, controller) {
    const lines = text.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const data = line.startsWith("data:") ? line.slice("data:".length).trim() : "";
      isComplete ||= data === "[DONE]";
      if (data === "" || data === "[DONE]") continue;
      const chunk = JSON.parse(data);
      if (chunk.error) throw serverError("failed", JSON.stringify(chunk.error));
      isComplete ||= Boolean(chunk.choices?.[0]?.finish_reason);
      controller.enqueue(encode(`data: ${JSON.stringify(chatChunk(chunk))}\n\n`));
    }
  }
  /** @param {any} controller */
  function flush(controller) {
    transform("\n", controller);
    if (!isComplete) throw aiError("the model server ended its stream early");
    controller.enqueue(encode("data: [DONE]\n\n"));
  }
  return new TransformStream({ transform, flush });
}

/** @param {{ data: { index: number, embedding: number[] }[], usage?: object }} result */
function embeddings({ data, usage }) {
  const vectors = data.sort((a, b) => a.index - b.index).map((item) => item.embedding);
  return { shape: [vectors.length, vectors[0]?.length ?? 0], data: vectors, usage };
}

/** @param {string} model @param {Record<string, any>} inputs @param {Record<string, any>} [options] */
async function run(model, inputs, options = {}) {
  const unsupported = UNSUPPORTED.find((name) => inputs?.[name] || options[name]);
  if (unsupported) throw aiError(`\`${unsupported}\` is not supported: Orama has only text generation and embeddings`);
  let result;
  if (inputs?.messages || inputs?.prompt !== undefined) {
    const request = chatRequest(inputs);
    const response = await post("/chat/completions", model, request, options.signal);
    if (inputs.stream) {
      const stream = response.body.pipeThrough(new TextDecoderStream()).pipeThrough(events());
      return options.returnRawResponse
        ? new Response(stream, { headers: { "content-type": "text/event-stream" } })
        : stream;
    }
    result = await resultOf(response, (completion) => chatResult(completion, request));
  } else if (inputs?.text !== undefined) {
    result = await resultOf(
      await post("/embeddings", model, { input: [inputs.text].flat() }, options.signal),
      embeddings,
    );
  } else {
    throw aiError("the inputs need `messages` or `prompt` for text generation, or `text` for embeddings");
  }
  return options.returnRawResponse ? Response.json(result) : result;
}

export default function ai() {
  const binding = { run, aiGatewayLogId: null };
  for (const name of ["aiSearch", "autorag", "fetch", "gateway", "models", "toMarkdown", "websearch"]) {
    binding[name] = () => {
      throw aiError(`${name} is not available on Orama, whose AI binding has only run`);
    };
  }
  return binding;
}
