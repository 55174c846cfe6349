// ai, @ai-sdk/openai: stream text to the client
import { createOpenAI } from "@ai-sdk/openai";
import { createTextStreamResponse, streamText } from "ai";

export default {
  fetch(_request, env) {
    const openai = createOpenAI({ apiKey: env.API_KEY, baseURL: `${env.SERVICE_URL}/v1` });
    const { textStream } = streamText({ model: openai.chat("mock"), prompt: "Say hello" });
    return createTextStreamResponse({ stream: textStream });
  },
};
