// `cloudflare:sockets`, against the servers of servers.mjs.
import { connect } from "cloudflare:sockets";
import { equal, fails, serve, sleep } from "./cases.js";

const to = (port, options) => connect(`127.0.0.1:${port}`, options);
const text = (socket) => new Response(socket.readable).text();
const TLS = { secureTransport: "on" };

async function echoes(socket, chunks = ["hello"]) {
  const writer = socket.writable.getWriter();
  const written = chunks.map((chunk) => writer.write(new TextEncoder().encode(chunk)));
  const [echoed] = await Promise.all([text(socket), ...written, writer.close(), socket.closed]);
  equal(echoed === chunks.join(""), true);
}

async function readyForTls(port) {
  const socket = to(port, { secureTransport: "starttls" });
  socket.writable.getWriter().write("?");
  const reader = socket.readable.getReader();
  await reader.read();
  reader.read(); // A pending read must not take a part of the handshake.
  return socket;
}

const protocol = {
  async "generated chunks arrive in order on concurrent sockets"({ echo, tls }, { below }) {
    const size = () => [0, 1, 65535, 65536, 65537, below(150_000)][below(6)];
    const chunks = () =>
      Array.from({ length: below(6) }, (_, n) => `${n}abcdef`.padEnd(size(), "xyz").slice(0, size()));
    await Promise.all(Array.from({ length: 40 }, (_, n) => echoes(n % 4 ? to(echo) : to(tls, TLS), chunks())));
  },
  async "closing frees the slot"({ echo }) {
    for (let n = 0; n < 260; n++) await to(echo).close();
  },
  async startTls({ starttls }) {
    const plain = await readyForTls(starttls);
    await echoes(plain.startTls());
    await plain.closed;
    await fails(() => plain.startTls(), "once");
  },
  async "certificates are verified"({ tls, starttls, untrusted }) {
    await echoes(connect({ hostname: "localhost", port: tls }, TLS));
    await fails(() => to(untrusted, TLS).opened, "certificate");
    const plain = await readyForTls(starttls);
    await fails(() => plain.startTls({ expectedServerHostname: "other.example" }).closed, "certificate");
  },
  async "the server's end closes a socket, unless it allows half-open"({ recorder }) {
    const [whole, half] = [to(recorder), to(recorder, { allowHalfOpen: true })];
    equal((await whole.readable.getReader({ mode: "byob" }).read(new Uint8Array(8))).done, true);
    await whole.closed;
    await fails(() => whole.writable.getWriter().write("a"), "closed");
    await text(half);
    half.writable.getWriter().write("late");
    await half.close();
    while ((await text(to(recorder))) !== "late") await sleep(10);
  },
  async "writes wait for a slow peer, while reads and an abort continue"({ echo }) {
    const socket = to(echo);
    const [writer, chunk] = [socket.writable.getWriter(), new Uint8Array(1 << 20)];
    await socket.opened;
    const isBlocked = () => Promise.race([writer.write(chunk), sleep(300).then(() => true)]);
    for (let mib = 0; !(await isBlocked()); mib++) equal(mib < 200, true);
    equal((await socket.readable.getReader().read()).done, false);
    await writer.abort();
    await socket.closed;
  },
  async "close ends a pending read"({ echo }) {
    const socket = to(echo);
    const read = text(socket);
    await socket.opened;
    await socket.close();
    equal(await read, "");
  },
  async failures({ reset, unlisted, blocked, echo }) {
    const socket = to(reset);
    socket.writable.getWriter().write("a");
    await fails(() => text(socket), "reset");
    await fails(() => socket.closed, "reset");
    await fails(() => text(to(unlisted)), "--egress-tcp-ports");
    await fails(() => to(unlisted).writable.getWriter().write("a"), "--egress-tcp-ports");
    for (const hostname of ["127.0.0.2", "0x7f.2", "::ffff:127.0.0.2"])
      await fails(() => connect({ hostname, port: blocked }).closed, "--egress-allow");
    await fails(() => connect("localhost"), "a host and a port");
    await fails(() => to(echo, { secureTransport: "yes" }), "secureTransport");
  },
};

let leftOpen;
let uses = 0;

export default serve({
  protocol,
  open: (address) => connect(address).opened.catch((error) => error.message),
  async leaveOpen({ echo }) {
    equal(leftOpen, undefined);
    await (leftOpen = to(echo)).opened;
  },
  async isReused({ echo }) {
    await echoes(to(echo));
    return ++uses > 1;
  },
});
