// Converts between the text formats of Workers AI and those of OpenAI's chat completions.

/** The inputs that both name alike. A strict server rejects others. */
// biome-ignore format: a list of names
const SHARED_INPUTS = [
  "chat_template_kwargs", "frequency_penalty", "logit_bias", "logprobs", "max_completion_tokens", "max_tokens", "n",
  "parallel_tool_calls", "presence_penalty", "reasoning_effort", "repetition_penalty", "seed", "stop", "temperature",
  "top_k", "top_logprobs", "top_p", "user",
];

/** Parses JSON from a model, which may not be valid. @param {string} text */
function jsonOrText(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/** @param {any} message @returns {any[]} */
function callsOf(message) {
  const calls = message.role === "assistant" ? (message.tool_calls ?? [jsonOrText(message.content)]) : [];
  return calls.filter((call) => call?.name || call?.function);
}

/** Workers AI takes a tool's result without the id of a call, after the call as plain JSON. @param {any[]} messages */
function withCallIds(messages) {
  const converted = [];
  let calls = [];
  let unanswered = 0;
  for (const [index, message] of messages.entries()) {
    if (message.role !== "tool" || message.tool_call_id) {
      const own = callsOf(message);
      if (own.length === 0 || unanswered <= 0) {
        calls = [];
        unanswered = 0;
      }
      calls.push(...own);
      unanswered += own.length;
      converted.push(message);
      continue;
    }
    // Parallel calls end in any order, so only a tool's name can tell them apart.
    const named = calls.length === 1 ? calls : calls.filter((call) => (call.function ?? call).name === message.name);
    const call = unanswered > 0 && named.length === 1 ? named[0] : undefined;
    unanswered--;
    if (call && calls.length === 1) converted.pop();
    // A server rejects calls without results of their ids, so they stay as text.
    else if (converted.at(-1)?.tool_calls)
      converted.push({ role: "assistant", content: JSON.stringify(converted.pop().tool_calls) });
    const id = `call_${index}`;
    const name = call?.name ?? message.name ?? "tool";
    const called = call?.function ?? { name, arguments: JSON.stringify(call?.arguments ?? {}) };
    converted.push(
      { role: "assistant", content: "", tool_calls: [{ id, type: "function", function: called }] },
      { role: "tool", tool_call_id: id, content: message.content },
    );
  }
  return converted;
}

/** @param {Record<string, any>} inputs */
export function chatRequest(inputs) {
  const { messages, prompt, tools, tool_choice: choice, response_format: format, stream } = inputs;
  const body = Object.fromEntries(SHARED_INPUTS.map((name) => [name, inputs[name] ?? undefined]));
  body.messages = messages ? withCallIds(messages) : [{ role: "user", content: prompt }];
  if (tools?.length > 0) {
    body.tools = tools.map(({ name, description, parameters, function: nested }) => ({
      type: "function",
      function: name ? { name, description, parameters } : nested,
    }));
    body.tool_choice = choice === "any" ? "required" : choice;
  }
  const schema = format?.json_schema ?? format?.schema ?? inputs.guided_json;
  if (schema)
    body.response_format = {
      type: "json_schema",
      json_schema: { name: "response", ...(schema.schema ? schema : { schema }) },
    };
  else if (format) body.response_format = { type: format.type === "json_schema" ? "json_object" : format.type };
  return stream ? { ...body, stream: true, stream_options: { include_usage: true } } : body;
}

/** It keeps `choices`, which Cloudflare's newer models return. @param {any} completion @param {any} request */
export function chatResult(completion, request) {
  const { content = null, tool_calls: calls } = completion.choices[0].message;
  return {
    ...completion,
    response: request.response_format?.type === "json_schema" ? jsonOrText(content) : content,
    tool_calls: (calls ?? []).map((call) => ({
      ...call,
      name: call.function.name,
      arguments: jsonOrText(call.function.arguments || "{}"),
    })),
  };
}

/** The text and the calls move out of `choices`, because clients add up both places. @param {any} chunk */
export function chatChunk(chunk) {
  const [choice] = chunk.choices ?? [];
  const { content, tool_calls: calls, ...delta } = choice?.delta ?? {};
  return {
    response: content ?? "",
    tool_calls: calls ?? undefined,
    usage: chunk.usage ?? undefined,
    choices: choice && [{ ...choice, delta }],
  };
}
