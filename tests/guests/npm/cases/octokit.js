// @octokit/rest: create an issue
import { Octokit } from "@octokit/rest";

export default {
  async fetch(_request, env) {
    const octokit = new Octokit({ auth: env.API_KEY, baseUrl: env.SERVICE_URL });
    return Response.json((await octokit.rest.issues.create({ owner: "o", repo: "r", title: "Hello" })).data);
  },
};
