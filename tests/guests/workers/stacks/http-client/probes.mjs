// These run in Node.js and in a function.
import http from "node:http";
import https from "node:https";

const outcome = (request) =>
  new Promise((resolve) => {
    const failed = (error) => resolve(["failed", error.message === "late", error.name === "AbortError"]);
    request.on("error", failed).on("response", (response) => {
      let body = "";
      response
        .setEncoding("utf8")
        .on("error", failed)
        .on("data", (text) => (body += text));
      response.on("end", () => resolve([response.statusCode, response.headers["set-cookie"] ?? null, body]));
    });
  });

export function probe(port) {
  const url = `http://127.0.0.1:${port}`;
  // As Stripe's client does it.
  const post = http.request({
    host: "127.0.0.1",
    port,
    path: "//a?b",
    method: "post",
    headers: { "X-Own": 1 },
    agent: new http.Agent(),
  });
  post.setTimeout(80_000).once("socket", () => {
    post.write("é");
    post.end(Uint8Array.of(33));
  });
  const slow = http.get(`${url}/slow`).setTimeout(20, () => slow.destroy(new Error("late")));
  const requests = [
    post,
    slow,
    new http.ClientRequest({ host: "127.0.0.1", port }).end(),
    http.get(`${url}/slow`, { signal: AbortSignal.timeout(20) }),
    http.get(new URL(url), { auth: "ada:p@ss" }),
    http.get(`${url}/moved`),
    http.get(`${url}/cut`),
    http.request(url, { method: "HEAD" }).end(),
    https.get({ host: "127.0.0.1", port }),
  ];
  return Promise.all(requests.map(outcome));
}
