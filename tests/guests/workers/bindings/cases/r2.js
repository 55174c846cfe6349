// R2 buckets.
import {
  chunked,
  errorClass,
  failing,
  fingerprint,
  generator,
  KEY_PIECES,
  outcome,
  outcomes,
  pattern,
} from "../helpers.js";

const PART_BYTES = 5 * 1024 * 1024;

/** An object without what differs between two runs. Miniflare has no storage classes. @param {any} object */
async function describe(object) {
  if (!object) return object;
  const { version, uploaded, storageClass, ...fields } = object;
  const headers = new Headers();
  object.writeHttpMetadata(headers);
  const types = [version.length, uploaded instanceof Date, typeof storageClass];
  return { ...fields, types, headers: [...headers], body: "body" in object && (await fingerprint(object.body)) };
}

/** All pages of a list. Cursors are opaque. @param {any} bucket @param {object} options */
async function pages(bucket, options) {
  const result = [];
  for (let page; !page || page.truncated; ) {
    page = await bucket.list({ ...options, cursor: page?.cursor });
    result.push({ ...page, cursor: typeof page.cursor, objects: await Promise.all(page.objects.map(describe)) });
  }
  return result;
}

export default {
  "value types"({ BUCKET }) {
    const { buffer } = pattern(16, 60);
    const values = ["", null, undefined, "é😀", "\ufeff1", '{"a":1}', 5, {}, buffer, new DataView(buffer, 2, 3)];
    values.push(new File(["file"], "a", { type: "a/b" }), new Response("streamed").body);
    const read = async (method) => (await BUCKET.get("r2-type"))[method]();
    return outcomes(values, async (value) => [
      await errorClass(() => BUCKET.put("r2-type", value, { httpMetadata: { contentType: "c/d" } }).then(describe)),
      await read("text"),
      await errorClass(() => read("json")),
      await read("bytes"),
      await read("arrayBuffer").then(fingerprint),
      await read("blob").then(({ size, type }) => [size, type]),
    ]);
  },

  keys({ BUCKET, OTHER_BUCKET }) {
    return outcomes(["", ".", "/a//../b?%41 +/", "é".repeat(512), "é".repeat(513), 7], (key) =>
      outcomes([
        () => BUCKET.put(key, "1").then(describe),
        () => BUCKET.head(key).then(describe),
        () => OTHER_BUCKET.get(key),
        () => BUCKET.delete(key),
        () => BUCKET.delete([]),
        () => BUCKET.get(key),
      ]),
    );
  },

  metadata({ BUCKET }) {
    const fields = { contentType: "a/b", contentLanguage: "de", contentDisposition: 'inline; filename="a"' };
    const all = [
      { httpMetadata: { ...fields, contentEncoding: "br", cacheControl: "", cacheExpiry: new Date(1500), other: 1 } },
      { httpMetadata: new Headers({ "Content-Type": "a/b", Expires: new Date(0).toUTCString(), Other: "1" }) },
      { httpMetadata: { contentType: undefined }, customMetadata: { Name: "é😀", n: 1, u: undefined, o: {}, key: "" } },
      { httpMetadata: { contentDisposition: 'attachment; filename="文件.txt"' } },
      { customMetadata: { a: "x".repeat(8192) } },
      null,
    ];
    return outcomes(all, async (options) => [
      await describe(await BUCKET.put("r2-meta", "1", options)),
      await describe(await BUCKET.get("r2-meta")),
    ]);
  },

  checksums({ BUCKET }) {
    return outcomes(["MD5", "SHA-1", "SHA-256", "SHA-384", "SHA-512"], async (algorithm) => {
      const [name, bytes] = [algorithm.toLowerCase().replace("-", ""), pattern(600_000)];
      const hash = new Uint8Array(await crypto.subtle.digest(algorithm, bytes));
      const put = (value, given, other) => BUCKET.put("r2-sum", value, { ...other, [name]: given }).then(describe);
      return [
        await put(bytes, hash.buffer),
        await put(chunked(bytes, 99_999), hash.toHex().toUpperCase()),
        (await outcome(() => put("other", hash))).replace(/\n.* /s, " "),
        (await outcome(() => put(chunked(bytes.slice(1), 99_999), hash))).replace(/\n.* /s, " "),
        await errorClass(() => put(bytes, hash.slice(1))),
        await errorClass(() => put(bytes, "x".repeat(2 * hash.length))),
        await outcome(() => put(bytes, hash, { md5: "0".repeat(32), sha1: "0".repeat(40) })),
        await fingerprint((await BUCKET.head("r2-sum")).checksums[name]),
      ];
    });
  },

  async ranges({ BUCKET }) {
    await BUCKET.put("r2-range", "0123456789");
    const get = (range) =>
      BUCKET.get("r2-range", { range }).then(async (object) => [object.range, await object.text()]);
    const numbers = [0, 3, "4", 10, 11, -1, 1.5, NaN, undefined];
    const ranges = numbers.flatMap((value) => [{ offset: value }, { length: value }, { suffix: value }]);
    ranges.push({ offset: 8, length: 5 });
    ranges.push({ offset: 0, suffix: 1 }, { length: 1, suffix: 1 }, new Headers());
    for (const range of ["0-0", "2-", "-3", "-0", "-11", "8-99", "10-", "5-2", "0-1,4-5", " 1 - 2", "-", "", "a-b"])
      ranges.push(new Headers({ range: `bytes=${range}` }));
    return [
      ...(await outcomes(ranges, (range) => errorClass(() => get(range)))),
      await outcome(() => get({ offset: 11 })),
    ];
  },

  async "invalid conditions and limits"({ BUCKET }) {
    await BUCKET.put("r2-invalid", "1");
    const conditions = [{ etagMatches: '"a"' }, { etagDoesNotMatch: '"a"' }, new Headers({ "If-None-Match": "a" })];
    return outcomes([
      ...conditions.map((onlyIf) => () => BUCKET.get("r2-invalid", { onlyIf })),
      ...[0, 1001, "1"].map((limit) => () => pages(BUCKET, { prefix: "r2-invalid", limit })),
    ]);
  },

  async "one of several conditional writes wins"({ BUCKET }) {
    const race = async (onlyIf, size) => {
      const puts = Array.from({ length: 8 }, (_, at) => BUCKET.put("r2-race", pattern(size, at), { onlyIf }));
      return (await Promise.all(puts)).filter(Boolean);
    };
    const created = await race({ etagDoesNotMatch: "*" }, 1);
    const replaced = await race({ etagMatches: created[0].etag }, 70_000);
    return [created.length, replaced.length, (await BUCKET.head("r2-race")).version === replaced[0].version];
  },

  "streaming bodies"({ BUCKET, OTHER_BUCKET }) {
    const get = () => BUCKET.get("r2-stream");
    return outcomes([
      () => BUCKET.put("r2-stream", chunked(pattern(2_500_000), 1_200_000)).then(describe),
      () => BUCKET.put("r2-stream", chunked(pattern(2_000_000), 500_000), { onlyIf: { etagMatches: "a" } }),
      () => BUCKET.put("r2-stream", failing(pattern(700_000))).catch(() => "failed"),
      async () => describe(await OTHER_BUCKET.put("r2-copy", (await get()).body)),
      async () => {
        const reader = (await get()).body.getReader({ mode: "byob" });
        let size = 0;
        for (let read; !(read = await reader.read(new Uint8Array(99_999))).done; ) size += read.value.length;
        return size;
      },
      async () => {
        const object = await get();
        const reader = object.body.getReader();
        const wasUsed = object.bodyUsed;
        return [
          wasUsed,
          (await reader.read()).value[7],
          await reader.cancel(),
          object.bodyUsed,
          await errorClass(() => object.text()),
        ];
      },
      async () => {
        const object = await get();
        await BUCKET.delete("r2-stream");
        return describe(object);
      },
    ]);
  },

  async "multipart uploads"({ BUCKET }) {
    const options = { httpMetadata: { contentType: "a/b" }, customMetadata: { a: "b" } };
    const { key, uploadId } = await BUCKET.createMultipartUpload("r2-parts", options);
    const upload = BUCKET.resumeMultipartUpload(key, uploadId);
    const replaced = await upload.uploadPart(2, "replaced");
    const [last, first, unused] = await Promise.all([
      upload.uploadPart(10, new Blob(["last"])),
      upload.uploadPart("2", chunked(pattern(PART_BYTES), 1_000_000)),
      upload.uploadPart(3, pattern(3)),
    ]);
    const aborted = await BUCKET.createMultipartUpload(key);
    return outcomes([
      () => [Object.keys(upload).sort(), first.partNumber],
      () => pages(BUCKET, { prefix: key }),
      ...[0, 10001].map((number) => () => errorClass(() => upload.uploadPart(number, "a"))),
      () => BUCKET.resumeMultipartUpload("other", uploadId).uploadPart(10, "a"),
      () => BUCKET.resumeMultipartUpload(key, `${uploadId}/2`).uploadPart(1, "a"),
      () => upload.complete([replaced, last]),
      () => upload.complete([{ ...last, partNumber: 9 }]),
      () => upload.complete([unused, last]),
      () => errorClass(() => upload.complete([first, first])),
      () => upload.complete([first, last]).then(describe),
      () => upload.complete([first, last]),
      () => upload.abort(),
      () => aborted.abort(),
      () => aborted.uploadPart(1, "a"),
      () => BUCKET.get(key).then(describe),
      () => BUCKET.get(key, { range: { offset: PART_BYTES - 2, length: 4 } }).then(describe),
      ...[[], [""], ["small"]].map((values) => async () => {
        const small = await BUCKET.createMultipartUpload(key);
        await small.complete(await Promise.all(values.map((value) => small.uploadPart(1, value))));
        return describe(await BUCKET.get(key));
      }),
    ]);
  },

  "generated conditions"({ BUCKET }, _, seed) {
    const { pick } = generator(seed);
    const key = `r2-if-${seed}`;
    return outcomes(Array(50), async () => {
      const { etag, uploaded } = await BUCKET.put(key, "1");
      if (pick(true, false, false, false, false)) await BUCKET.delete(key);
      const [isHeaders, secondsGranularity] = [pick(true, false), pick(true, false)];
      const date = () => new Date(+uploaded + pick(-1, 0, 1) * (isHeaders || secondsGranularity ? 1000 : 1));
      const tag = () =>
        isHeaders ? pick("*", `"${etag}"`, `W/"${etag}"`, `"a,*", "${etag}"`, '"b"') : pick("*", etag, "b");
      const parts = [
        ["etagMatches", "If-Match", tag()],
        ["etagDoesNotMatch", "If-None-Match", tag()],
        ["uploadedBefore", "If-Unmodified-Since", date()],
        ["uploadedAfter", "If-Modified-Since", date()],
      ].filter(() => pick(true, false));
      const onlyIf = isHeaders
        ? new Headers(parts.map(([, header, value]) => [header, value.toUTCString?.() ?? value]))
        : { ...Object.fromEntries(parts.map(([field, , value]) => [field, value])), secondsGranularity };
      return [
        await describe(await BUCKET.get(key, { onlyIf })),
        await describe(await BUCKET.put(key, "2", { onlyIf })),
      ];
    });
  },

  "generated operations"({ BUCKET }, _, seed) {
    const { below, pick, text } = generator(seed);
    // This version of Miniflare compares a cursor with `startAfter` in UTF-16 order, so that has only ASCII.
    const name = (most, pieces = KEY_PIECES) => `r2-${seed}:${text(pieces, most)}`;
    const keys = Array.from({ length: 20 }, () => name(4));
    const position = () => pick(below(9), 10 + below(60_000));
    const put = () => {
      const bytes = pattern(pick(0, 9, 9, 9, 65_536, 65_537, 300_000), below(3));
      const options = { customMetadata: { at: below(9) }, httpMetadata: { contentType: pick("a/b", undefined) } };
      return BUCKET.put(pick(...keys), pick(true, false) ? bytes : chunked(bytes, 50_000), options).then(describe);
    };
    const get = () => {
      const header = new Headers({ range: `bytes=${pick("", position())}-${pick("", position())}` });
      const range = pick(undefined, header, { offset: 10 + position(), length: position() }, { suffix: position() });
      return BUCKET.get(pick(...keys), { range }).then(describe);
    };
    const list = () =>
      pages(BUCKET, {
        prefix: name(1),
        delimiter: pick(undefined, "/", "/", "a/", "é"),
        startAfter: pick(undefined, name(3, ["a", "/"])),
        include: pick(undefined, ["httpMetadata"], ["customMetadata", "httpMetadata"]),
        limit: 1 + below(5),
      });
    const remove = () => BUCKET.delete([pick(...keys), pick(...keys)]);
    return outcomes(Array(100), () => pick(put, put, put, get, get, list, list, remove)());
  },
};
