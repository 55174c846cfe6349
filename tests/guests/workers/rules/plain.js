// A function without a Worker's bindings.
import { report, work } from "./work.js";

let job;

/** The job of an open or close event is in the handshake. */
function jobOf(socket) {
  const text = new URL(socket.request.url).searchParams.get("job");
  return text && JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(text, { alphabet: "base64url" })));
}

export default {
  fetch: async (request) => new Response(await work(await request.json())),
  frame: (_socket, data) => work((job = JSON.parse(data))),
  open: (socket) => jobOf(socket)?.kind === "SocketOpen" && work(jobOf(socket)),
  close(socket) {
    job ??= jobOf(socket);
    return job?.kind === "SocketClose" ? work(job) : job && report(job, "left");
  },
};
