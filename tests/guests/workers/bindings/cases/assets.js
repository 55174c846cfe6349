// The API of `env.ASSETS`. ../../assets/compare.mjs covers the routing.
import { outcomes } from "../helpers.js";

const SITE = "https://assets.example";
const HELP = `${SITE}/help/`;

/** @param {any} env @param {any[][]} calls The arguments of each call. */
const fetchAll = (env, calls) =>
  outcomes(calls, (args) =>
    env.ASSETS.fetch(...args).then(
      async (it) => [it.status, it.url, it.redirected, it.headers.get("location"), await it.text()],
      (error) => error.name,
    ),
  );

export default {
  "kinds of input": (env) =>
    fetchAll(env, [[HELP], [new URL(HELP)], [new Request(HELP)], ["/help/"], [`${SITE}/empty.txt`], [`${SITE}/none`]]),

  methods: (env) =>
    fetchAll(env, [
      [HELP, { method: "HEAD" }],
      [HELP, { method: "PUT" }],
      [`${SITE}/old`, { method: "POST" }],
    ]),

  redirects: (env) =>
    fetchAll(env, [
      [`${HELP}index.html?a`],
      [`${SITE}/old`],
      [`${SITE}/old`, { redirect: "manual" }],
      [`${SITE}/one`],
      [`${SITE}/away`],
    ]),

  async conditions(env) {
    const tag = (await env.ASSETS.fetch(HELP)).headers.get("etag");
    const calls = [tag, `W/${tag}`, '"other"'].map((value) => [HELP, { headers: { "if-none-match": value } }]);
    return fetchAll(env, calls);
  },
};
