// axios: post JSON, and handle a 404
import axios from "axios";

export default {
  async fetch(_request, env) {
    const client = axios.create({ baseURL: env.SERVICE_URL });
    const { data } = await client.post("/echo", { name: "Fred" }, { params: { id: 1 } });
    return Response.json([data, await client.get("/missing").catch((error) => error.response.status)]);
  },
};
