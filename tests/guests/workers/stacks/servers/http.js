import { httpServerHandler } from "cloudflare:node";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { digest, endless, large } from "./routes.js";

function logOut(response) {
  response.writeHead(204).write("");
  setTimeout(() => {
    console.log("session destroyed");
    response.end();
  }, 50);
}

const server = createServer(async (request, response) => {
  response.setHeader("Content-Type", "text/plain");
  if (request.url.startsWith("/items/")) response.writeHead(201, { "Set-Cookie": ["a=1", "b=2"] }).end(request.url);
  else if (request.url === "/echo") response.end(await json(request).then(JSON.stringify, () => "invalid"));
  else if (request.url === "/upload") response.end(await digest(request));
  else if (request.url === "/fails") setImmediate(() => console.log("after the end"), response.end());
  else if (request.url === "/large") large().pipe(response);
  else if (request.url === "/endless") endless().pipe(response);
  else if (request.url === "/logout") logOut(response);
  else response.writeHead(302, ["Location", "/items/1"]).end();
});

export default httpServerHandler(server);
