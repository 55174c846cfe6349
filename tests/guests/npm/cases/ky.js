// ky: post JSON, and time out
import ky from "ky";

export default {
  async fetch(_request, env) {
    const echo = await ky.post(`${env.SERVICE_URL}/echo`, { json: { foo: true } }).json();
    const late = await ky(`${env.SERVICE_URL}/never`, { timeout: 200, retry: 0 }).catch((error) => error.name);
    return Response.json([echo, late]);
  },
};
