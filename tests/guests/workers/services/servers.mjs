// Starts the servers for one Worker of this directory, and prints their ports and the node's settings as JSON.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import tls from "node:tls";
import { fileURLToPath } from "node:url";

const cwd = fs.mkdtempSync(`${tmpdir()}/orama-servers-`);
process.on("exit", () => fs.rmSync(cwd, { recursive: true }));
// PostgreSQL does not run as root.
const user = process.getuid() === 0 ? { uid: 65534, gid: 65534 } : {};
if (user.uid) fs.chownSync(cwd, user.uid, user.gid);
const run = (program, args) => execFileSync(program, args.split(/\s+/), { cwd, stdio: "pipe", ...user });

function certificate(name) {
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key -out ${name}.crt
    -subj /CN=${name} -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE`;
  run("openssl", args);
  return { key: fs.readFileSync(`${cwd}/${name}.key`), cert: fs.readFileSync(`${cwd}/${name}.crt`) };
}

const trusted = certificate("server");
const ports = {};
const secrets = {};
const settings = {};
const quiet = (socket) => socket.on("error", () => {});
const echo = (socket) => socket.pipe(socket);
const secure = (socket, keys) => echo(quiet(new tls.TLSSocket(socket, { isServer: true, ...keys })));
let stop = () => process.exit();

async function listen(name, handle, host = "127.0.0.1") {
  const server = net.createServer({ allowHalfOpen: true }, (socket) => handle(quiet(socket)));
  await once(server.listen(0, host), "listening");
  ports[name] = server.address().port;
  return server;
}

await listen("unlisted", echo);
if (process.argv[2] === "postgres") {
  const debian = "/usr/lib/postgresql";
  const root = (fs.existsSync(debian) ? fs.readdirSync(debian) : [])
    .map((version) => `${debian}/${version}`)
    .concat(fileURLToPath(new URL("../../../../.build/postgresql", import.meta.url)))
    .find((dir) => fs.existsSync(`${dir}/bin/initdb`));
  if (!root) throw new Error("PostgreSQL is missing: run scripts/install-test-tools.sh with micromamba on PATH");
  fs.writeFileSync(`${cwd}/password`, "p@ss/word");
  run(`${root}/bin/initdb`, "-D data -U app -A scram-sha-256 --pwfile password --no-sync --no-locale -E UTF8");
  await once((await listen("postgres")).close(), "close");
  const args = `-D data -F -l -h 127.0.0.1 -p ${ports.postgres} --unix_socket_directories=
    --ssl_cert_file=../server.crt --ssl_key_file=../server.key`;
  const server = spawn(`${root}/bin/postgres`, args.split(/\s+/), { cwd, ...user }).on("exit", stop);
  stop = () => server.kill("SIGQUIT");
  let log = "";
  await new Promise((ready) =>
    server.stderr.on("data", (text) => (log += text).includes("ready to accept") && ready()),
  );
  secrets.HYPERDRIVE = `postgres://app:p%40ss%2Fword@127.0.0.1:${ports.postgres}/postgres`;
} else if (process.argv[2] === "proxy") {
  const respond = (request, response) => {
    response.write(request.socket.remoteAddress);
    request.pipe(response);
  };
  const servers = { http: http.createServer(respond), https: https.createServer(trusted, respond) };
  for (const [name, server] of Object.entries(servers)) {
    await once(server.listen(0, "127.0.0.1"), "listening");
    ports[name] = server.address().port;
  }
  await listen("address", (socket) => socket.end(socket.remoteAddress));
  await once((await listen("proxy")).close(), "close");
  fs.writeFileSync(`${cwd}/config`, `Port ${ports.proxy}\nListen 127.0.0.1\nBind 127.0.0.3\nBasicAuth node secret\n`);
  const program = fileURLToPath(new URL("../../../../.build/tinyproxy-bin/usr/bin/tinyproxy", import.meta.url));
  const proxy = spawn(program, ["-d", "-c", "config"], { cwd }).on("exit", stop);
  stop = () => proxy.kill("SIGKILL");
  let log = "";
  await new Promise((ready) =>
    proxy.stdout.on("data", (text) => (log += text).includes("Accepting connections") && ready()),
  );
  settings.ORAMA_EGRESS_PROXY = `http://127.0.0.1:${ports.proxy}`;
  settings.ORAMA_EGRESS_PROXY_AUTH = "node:secret";
  settings.ORAMA_EGRESS_NO_PROXY = "localhost";
  // The node must ignore these.
  settings.HTTPS_PROXY = settings.ORAMA_EGRESS_PROXY;
  settings.NO_PROXY = "127.0.0.1";
} else {
  const untrusted = certificate("other");
  let received = "";
  await listen("echo", echo);
  await listen("blocked", echo, "127.0.0.2");
  await listen("tls", (socket) => secure(socket, trusted));
  await listen("untrusted", (socket) => secure(socket, untrusted));
  await listen("starttls", (socket) => socket.once("data", () => socket.write("go", () => secure(socket, trusted))));
  await listen("reset", (socket) => socket.once("data", () => socket.resetAndDestroy()));
  // Sends what earlier connections have written, and ends its side.
  await listen("recorder", (socket) => socket.on("data", (data) => (received += data)).end(received));
}

const { unlisted: _, ...listed } = ports;
const env = {
  ORAMA_EGRESS_ALLOW: "127.0.0.1/32",
  ORAMA_EGRESS_TCP_PORTS: Object.values(listed).join(),
  SSL_CERT_FILE: `${cwd}/server.crt`,
  ...settings,
};
console.log(JSON.stringify({ ports, secrets, env }));
process.stdin.on("end", stop).resume();
