export default {
  async fetch(request, { AI }) {
    try {
      const result = await AI.run(...(await request.json()));
      return Response.json(result instanceof ReadableStream ? await new Response(result).text() : result);
    } catch (error) {
      return Response.json(`${error} ${error.cause ?? ""}`);
    }
  },
};
