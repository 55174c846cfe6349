// Programs that must answer here what they answer in Node. Each has 20 inputs, which are JSON.
import * as language from "./language.js";
import * as libraries from "./libraries.js";
import * as signatures from "./signatures.js";
import * as streams from "./streams.js";
import * as web from "./web.js";

export const programs = { ...language, ...web, ...streams, ...signatures, ...libraries };

export default async function ({ program, input }) {
  try {
    return { value: await programs[program].run(input) };
  } catch (error) {
    // The words of an error are each engine's own.
    return { error: error.name };
  }
}
