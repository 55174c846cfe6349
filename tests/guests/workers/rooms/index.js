// Chat rooms. An upgrade of `/ROOM?user=NAME` joins one, and a request for `/ROOM/METHOD` calls its method.
import { DurableObject } from "cloudflare:workers";

const FLOOD_MESSAGES = 8;
const FLOOD_MESSAGE_BYTES = 256 * 1024;

export class Room extends DurableObject {
  instance = crypto.randomUUID();
  /** The sockets that use `accept()` instead of the hibernation API. */
  listeners = new Set();

  constructor(ctx, env) {
    super(ctx, env);
    this.sql = ctx.storage.sql;
    this.sql.exec(`
      CREATE TABLE IF NOT EXISTS messages (number INTEGER PRIMARY KEY, text);
      CREATE TABLE IF NOT EXISTS closes (user, code);
    `);
  }

  fetch(request) {
    const { searchParams } = new URL(request.url);
    const user = searchParams.get("user");
    const [client, socket] = Object.values(new WebSocketPair());
    if (searchParams.has("listener")) this.listen(socket, user);
    else {
      this.ctx.acceptWebSocket(socket, [user]);
      socket.serializeAttachment({ user });
      // The constructor does not repeat this, so a later instance has it only from the host.
      this.ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair("ping", "pong"));
    }
    const { last } = this.sql.exec("SELECT coalesce(max(number), 0) AS last FROM messages").one();
    socket.send(JSON.stringify({ last }));
    return new Response(null, { status: 101, webSocket: client });
  }

  listen(socket, user) {
    socket.accept();
    this.listeners.add(socket);
    socket.addEventListener("message", ({ data }) => this.webSocketMessage(socket, data));
    socket.addEventListener("close", ({ code }) => {
      this.listeners.delete(socket);
      this.sql.exec("INSERT INTO closes VALUES (?, ?)", user, code);
    });
  }

  webSocketMessage(socket, message) {
    if (typeof message !== "string") return socket.send(message);
    const [command, argument] = message.split(" ");
    if (command === "say") this.say(argument);
    else if (command === "flood") this.flood(argument);
    else if (command === "close") socket.close(Number(argument), "as requested");
    else if (command === "describe") socket.send(JSON.stringify(this.describe(socket)));
    else socket.send(`unknown command ${command}`);
  }

  webSocketClose(socket, code) {
    this.sql.exec("INSERT INTO closes VALUES (?, ?)", socket.deserializeAttachment().user, code);
  }

  /** Only the output gate keeps the broadcast behind the write. */
  say(text) {
    const row = this.sql.exec("INSERT INTO messages (text) VALUES (?) RETURNING number, text", text).one();
    const message = JSON.stringify(row);
    for (const socket of this.sockets()) if (socket.readyState === WebSocket.OPEN) socket.send(message);
  }

  flood(user) {
    const bytes = new Uint8Array(FLOOD_MESSAGE_BYTES);
    for (const socket of this.ctx.getWebSockets(user))
      for (let sent = 0; sent < FLOOD_MESSAGES; sent++) socket.send(bytes);
  }

  describe(socket) {
    const room = { instance: this.instance, version: this.env.VERSION, sockets: this.sockets().length };
    if (this.listeners.has(socket)) return room;
    const tags = this.ctx.getTags(socket);
    return {
      ...room,
      tags,
      isFoundByTag: this.ctx.getWebSockets(tags[0]).includes(socket),
      attachment: socket.deserializeAttachment(),
      hasPinged: this.ctx.getWebSocketAutoResponseTimestamp(socket) !== null,
      autoResponse: this.ctx.getWebSocketAutoResponse()?.response,
    };
  }

  sockets() {
    return [...this.ctx.getWebSockets(), ...this.listeners];
  }

  messages() {
    return this.sql.exec("SELECT number, text FROM messages ORDER BY number").toArray();
  }

  /** The close code of each user who has left. */
  closes() {
    return Object.fromEntries(this.sql.exec("SELECT user, code FROM closes").raw());
  }

  compute() {
    let sum = 0;
    for (let step = 0; step < 3e6; step++) sum = (sum + step) % 1009;
    return sum;
  }

  abort() {
    this.ctx.abort("aborted on purpose");
  }
}

export default {
  async fetch(request, env) {
    const [, name, method] = new URL(request.url).pathname.split("/");
    const room = env.ROOM.getByName(name);
    try {
      return method ? Response.json(await room[method]()) : await room.fetch(request);
    } catch (error) {
      return new Response(error.message, { status: 502 });
    }
  },
};
