// Calls the probe, in any language, through a service binding.
export default {
  async fetch(request, env) {
    if (request.url.endsWith("/method")) return new Response(await env.METHODS.echo(await request.text()));
    return env.PROBE.fetch(request);
  },
};
