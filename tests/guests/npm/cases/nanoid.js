// nanoid: random IDs
import { customAlphabet, nanoid } from "nanoid";

export default {
  fetch: () =>
    Response.json([
      nanoid().length,
      new Set([nanoid(), nanoid()]).size,
      /^[a-f]{10}$/.test(customAlphabet("abcdef", 10)()),
    ]),
};
