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
  async late(bucket) {
    const errors = [];
    for (const end of ["abort", "complete"]) {
      const upload = await bucket.createMultipartUpload("late");
      const first = await upload.uploadPart(1, "first");
      // The stream is read only after `uploadPart` has found the upload.
      async function pull(stream) {
        await upload[end]([first]);
        stream.enqueue(filled(1000, 1));
        stream.close();
      }
      const part = upload.uploadPart(2, new ReadableStream({ pull }, { highWaterMark: 0 }));
      errors.push(await part.catch((error) => error.message.slice(-7)));
    }
    await bucket.delete("late");
    return errors;
  },
  async reused(bucket, kv) {
    const upload = await bucket.createMultipartUpload("reused");
    const writes = [
      (value) => bucket.put("reused", value),
      (value) => kv.put("reused", value),
      (value) => upload.uploadPart(1, value),
    ];
    const errors = new Set();
    for (const write of writes) {
      const streams = Array.from({ length: 4 }, () => new Response("value").body);
      await write(streams[0]);
      streams[1].getReader();
      await streams[2].cancel();
      const reader = streams[3].getReader();
      await reader.read();
      reader.releaseLock();
      const response = new Response("value");
      await response.text();
      for (const stream of [...streams, response.body]) errors.add(await write(stream).catch((error) => error.name));
    }
    const stored = new Response("value", { headers: { "cache-control": "max-age=60" } });
    await bucket.put("reused", stored.body);
    errors.add(await caches.default.put("https://shop.example/", stored).catch((error) => error.name));
    await upload.abort();
    return [[...errors], await (await bucket.get("reused")).text(), await kv.get("reused")];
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
  fetch: async (request, env) => Response.json(await cases[await request.text()](env.BUCKET, env.KV)),
};
