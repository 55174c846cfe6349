// Serves a bucket and a KV namespace over HTTP.
let requests = 0;

export default {
  async fetch(request, { KV, BUCKET }) {
    const url = new URL(request.url);
    const key = url.searchParams.get("key");
    const headers = new Headers({ "x-requests": `${++requests}` });
    switch (`${request.method} ${url.pathname}`) {
      case "GET /kv":
        return Response.json({ ...(await KV.getWithMetadata(key)), ...(await KV.list({ prefix: key })).keys[0] });
      case "PUT /r2":
        return Response.json(await BUCKET.put(key, request.body, { httpMetadata: request.headers }));
      case "GET /r2": {
        const object = await BUCKET.get(key, { range: request.headers });
        object.writeHttpMetadata(headers);
        return new Response(object.body, { headers });
      }
      case "GET /unread":
        return Response.json(await BUCKET.get(key), { headers });
      case "GET /huge": {
        await BUCKET.put("buffer", new Uint8Array(40 << 20));
        async function* repeated() {
          for (let round = 0; round < 4; round++) yield* (await BUCKET.get("buffer")).body;
        }
        await BUCKET.put("stream", ReadableStream.from(repeated()));
        const tooLarge = await KV.put("stream", (await BUCKET.get("stream")).body).catch(({ message }) => message);
        let size = 0;
        for await (const chunk of (await BUCKET.get("stream")).body) size += chunk.length;
        return Response.json([size, tooLarge.includes("413"), await KV.get("stream")]);
      }
    }
  },
};
