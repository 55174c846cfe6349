// @anthropic-ai/sdk: stream a message
import Anthropic from "@anthropic-ai/sdk";

export default {
  async fetch(_request, env) {
    const client = new Anthropic({ apiKey: env.API_KEY, baseURL: env.SERVICE_URL });
    const stream = client.messages.stream({
      model: "mock",
      max_tokens: 64,
      messages: [{ role: "user", content: "Hi" }],
    });
    return Response.json((await stream.finalMessage()).content);
  },
};
