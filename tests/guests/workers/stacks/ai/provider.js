import { embedMany, generateText, stepCountIs, streamText, tool } from "ai";
import { createWorkersAI } from "workers-ai-provider";
import { z } from "zod";

export default {
  async fetch(_, env) {
    const provider = createWorkersAI({ binding: env.AI });
    const weather = tool({ inputSchema: z.object({ city: z.string() }), execute: ({ city }) => `rain in ${city}` });
    const plain = { model: provider("@cf/chat"), prompt: "héllo", maxOutputTokens: 60 };
    const results = [];
    for (const options of [plain, { ...plain, tools: { weather }, stopWhen: stepCountIs(2) }]) {
      for (const result of [await generateText(options), streamText(options)])
        results.push([await result.text, await result.finishReason, (await result.usage).outputTokens > 0]);
    }
    const { embeddings } = await embedMany({ model: provider.textEmbedding("@cf/embed"), values: ["a", "bc"] });
    return Response.json([...results, embeddings]);
  },
};
