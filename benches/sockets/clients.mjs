// The chat clients of one node in the `large/sockets` benchmark. It reads a command per line, and prints a line when
// the command has finished.
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const CONNECTING_AT_ONCE = 32;
const [TEXT, CLOSE, PING, PONG] = [1, 8, 9, 10];
const [name, count, rooms] = process.argv.slice(2).map(Number);
const clients = Array.from({ length: count }, (_, index) => ({ index, socket: null, received: 0 }));

/**
 * A short frame, masked with zeros.
 * @param {number} opcode
 * @param {Uint8Array} data
 */
const frame = (opcode, data) => Buffer.from([0x80 | opcode, 0x80 | data.length, 0, 0, 0, 0, ...data]);

/**
 * Handles the complete frames, and returns the remaining bytes.
 * @param {(typeof clients)[0]} client
 * @param {Buffer} bytes
 */
function receive(client, bytes) {
  let rest = bytes;
  while (rest.length >= (rest[1] === 126 ? 4 : 2)) {
    const [start, length] = rest[1] === 126 ? [4, rest.readUInt16BE(2)] : [2, rest[1]];
    if (rest.length < start + length) break;
    const [opcode, data] = [rest[0] & 15, rest.subarray(start, start + length)];
    if (opcode === PING) client.socket.write(frame(PONG, data));
    else if (opcode === CLOSE) client.socket.end(frame(CLOSE, data));
    else if (data.includes('"_orama"')) throw new Error(`a message was lost: ${data}`);
    else if (!data.includes('"presence.')) client.received++;
    rest = rest.subarray(start + length);
  }
  return rest;
}

/**
 * @param {(typeof clients)[0]} client
 * @param {string} port
 * @param {string} key
 */
function join(client, port, key) {
  const query = `topic=room-${client.index % rooms}&presence=true&member_id=${name}-${client.index}&api_key=${key}`;
  const socket = connect({ host: "127.0.0.1", port, noDelay: true });
  socket.write(
    `GET /v1/pubsub/ws?${query} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n` +
      "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
  );
  let bytes = Buffer.alloc(0);
  return new Promise((resolve, reject) => {
    socket.on("error", reject).on("close", () => {
      client.socket = null;
      reject(new Error("closed during the handshake"));
    });
    socket.on("data", (chunk) => {
      bytes = Buffer.concat([bytes, chunk]);
      if (!client.socket) {
        const end = bytes.indexOf("\r\n\r\n");
        if (end < 0) return;
        if (!bytes.includes("HTTP/1.1 101 ")) throw new Error(String(bytes));
        [client.socket, bytes] = [socket, bytes.subarray(end + 4)];
        resolve();
      }
      bytes = receive(client, bytes);
    });
  });
}

/** @param {(client: (typeof clients)[0]) => boolean} condition */
async function untilAll(condition) {
  const deadline = Date.now() + 60_000;
  while (!clients.every(condition)) {
    if (Date.now() > deadline) throw new Error(`only ${clients.filter(condition).length} clients meet ${condition}`);
    await sleep(10);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...args] = line.split(" ");
  if (command === "join") {
    await untilAll((client) => !client.socket);
    const waiting = clients.values();
    const joinAll = async () => {
      for (const client of waiting) await join(client, ...args);
    };
    await Promise.all(Array.from({ length: CONNECTING_AT_ONCE }, joinAll));
  } else {
    for (const { socket } of clients.slice(0, rooms)) socket.write(frame(TEXT, Buffer.alloc(100, "x")));
    await untilAll((client) => client.received === Number(args[0]));
  }
  process.stdout.write("done\n");
}
process.exit();
