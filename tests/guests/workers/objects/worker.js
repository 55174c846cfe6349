// Guarantees of the object store that only a binding can reach. The request's body names a case.
const MIB = 1 << 20;
const filled = (size, byte) => new Uint8Array(size).fill(byte);

/** Counts the bytes of a stream, and checks the ends of each chunk. */
async function verify(stream, byteAt) {
  let size = 0;
  for await (const chunk of stream) {
    for (const at of [0, chunk.length - 1]) {
      if (chunk[at] !== byteAt(size + at)) throw new Error(`wrong byte at ${size + at}`);
    }
    size += chunk.length;
  }
  return size;
}

const cases = {
  async race(bucket) {
    const winners = [];
    for (const size of [1, 70_000]) {
      const key = `race-${size}`;
      let onlyIf = { etagDoesNotMatch: "*" };
      for (const round of [0, 10]) {
        const puts = [1, 2, 3, 4, 5, 6].map((n) => bucket.put(key, filled(size, round + n), { onlyIf }));
        const won = (await Promise.all(puts)).filter(Boolean);
        winners.push((await bucket.head(key)).etag === won[0].etag && won.length);
        onlyIf = { etagMatches: won[0].etag };
      }
      await bucket.delete(key);
    }
    return winners;
  },
  async overwrite(bucket) {
    await bucket.put("old", filled(2 * MIB, 1));
    const old = await bucket.get("old");
    await bucket.put("old", filled(MIB, 2));
    await bucket.delete("old");
    return verify(old.body, () => 1);
  },
  async broken(bucket) {
    let sent = 0;
    const pull = (stream) => (sent++ < 3 ? stream.enqueue(filled(MIB, 1)) : stream.error(new Error("broken")));
    const error = await bucket.put("broken", new ReadableStream({ pull })).catch((error) => error.message);
    return [error, await bucket.head("broken")];
  },
  async multipart(bucket) {
    const upload = await bucket.createMultipartUpload("joined");
    await upload.uploadPart(2, "replaced");
    await upload.uploadPart(3, "unused");
    const parts = await Promise.all([upload.uploadPart(1, filled(5 * MIB, 1)), upload.uploadPart(2, filled(2, 2))]);
    const completions = await Promise.allSettled([upload.complete(parts), upload.complete(parts)]);
    const seam = await bucket.get("joined", { range: { offset: 5 * MIB - 1 } });
    return [completions.filter((result) => result.value).length, [...new Uint8Array(await seam.arrayBuffer())]];
  },
  async abandon(bucket) {
    const upload = await bucket.createMultipartUpload("abandoned");
    return (await upload.uploadPart(1, filled(1000, 1))).partNumber;
  },
  async many(bucket) {
    const keys = Array.from({ length: 1000 }, (_, n) => `${n}`.padStart(1024, "k"));
    const customMetadata = { text: "m".repeat(8000) };
    await Promise.all(keys.slice(700).map((key) => bucket.put(key, "", { customMetadata })));
    const first = await bucket.list({ prefix: "k" });
    const second = await bucket.list({ prefix: "k", cursor: first.cursor });
    await bucket.delete(keys);
    const left = await bucket.list({ prefix: "k" });
    return [first.truncated, first.objects.length + second.objects.length, left.objects.length];
  },
  async streams(bucket) {
    const keys = Array.from({ length: 40 }, (_, n) => `stream-${n}`);
    await Promise.all(keys.map((key, n) => bucket.put(key, new Response(filled(600_000, n)).body)));
    const copy = async (key) => bucket.put(key, (await bucket.get(key)).body);
    await Promise.all(keys.map(copy));
    const sizes = await Promise.all(keys.map(async (key, n) => verify((await bucket.get(key)).body, () => n)));
    return [...new Set(sizes)];
  },
  async large(bucket) {
    let sent = 0;
    const pull = (stream) => (sent < 160 ? stream.enqueue(filled(MIB, sent++)) : stream.close());
    await bucket.put("large", new ReadableStream({ pull }));
    return verify((await bucket.get("large")).body, (at) => Math.floor(at / MIB));
  },
};

export default {
  fetch: async (request, env) => Response.json(await cases[await request.text()](env.BUCKET)),
};
