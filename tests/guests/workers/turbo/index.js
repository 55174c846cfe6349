// A remote cache for Turborepo, which keeps its artifacts in R2.
export default {
  async fetch(request, env) {
    const name = new URL(request.url).pathname.match(/\/v8\/artifacts\/(\w+)$/)?.[1];
    if (name === undefined) return new Response(null, { status: 404 });
    if (name === "status") return Response.json({ status: "enabled" });
    if (name === "events") return Response.json({});
    if (request.method === "PUT") {
      await env.ARTIFACTS.put(name, request.body);
      return Response.json({ urls: [name] }, { status: 202 });
    }
    const artifact = await env.ARTIFACTS.get(name);
    if (artifact === null) return new Response(null, { status: 404 });
    return new Response(artifact.body, { headers: { "content-type": "application/octet-stream" } });
  },
};
