// openai: stream a completion, with a client that reads `process.env` at the top level
import OpenAI from "openai";

const client = new OpenAI({ apiKey: process.env.API_KEY, baseURL: `${process.env.SERVICE_URL}/v1` });

export default {
  async fetch(_request, _env, ctx) {
    const messages = [{ role: "user", content: "Say hello" }];
    const stream = await client.chat.completions.create({ model: "mock", messages, stream: true });
    const { readable, writable } = new TransformStream();
    const relay = async (writer) => {
      for await (const part of stream)
        await writer.write(new TextEncoder().encode(part.choices[0].delta.content ?? ""));
      await writer.close();
    };
    ctx.waitUntil(relay(writable.getWriter()));
    return new Response(readable);
  },
};
