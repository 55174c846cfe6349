// What all servers of this folder do.
import { createHash } from "node:crypto";
import { Readable } from "node:stream";

export async function digest(body) {
  const hash = createHash("sha256");
  for await (const chunk of body) hash.update(chunk);
  return hash.digest("hex");
}

export const large = () =>
  Readable.from(
    Array.from({ length: 100 }, (_, n) => Buffer.alloc(30_000, `${n},`)),
    { objectMode: false },
  );

/** It never ends, so a client sees its start only if the body streams. */
export const endless = () =>
  new Readable({
    read() {
      setTimeout(() => this.push("tick\n"), 20).unref();
    },
  });
