/**
 * The Worker that runs the cases. Without a `case` parameter it lists their names.
 * @param {Record<string, { default: Record<string, Function>, queue?: Function, route?: Function }>} areas The modules in cases/.
 */
export function workerOf(areas) {
  const cases = new Map();
  for (const [area, module] of Object.entries(areas))
    for (const [name, run] of Object.entries(module.default)) cases.set(`${area}: ${name}`, run);
  return {
    ...(areas.queues && { queue: areas.queues.queue }),
    async fetch(request, env, ctx) {
      const { pathname, searchParams: query } = new URL(request.url);
      if (pathname !== "/run" && areas.services) return areas.services.route(request, env, ctx);
      if (!query.has("case")) return Response.json([...cases.keys()]);
      try {
        return Response.json(await cases.get(query.get("case"))(env, ctx, Number(query.get("seed"))));
      } catch (error) {
        return new Response(`${error}\n${error.stack}`, { status: 500 });
      }
    },
  };
}
