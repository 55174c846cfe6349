// Accepts a WebSocket without an object. Its first message describes the request, and the others are echoes.

/** The last socket of this instance. If it is reused, a message for that socket must not reach the new client. */
let previous;

export default {
  fetch(request) {
    const { search, searchParams } = new URL(request.url);
    if (request.headers.get("upgrade") !== "websocket") return new Response("upgrade, please", { status: 426 });
    if (searchParams.get("token") === "wrong") return new Response("who are you?", { status: 403 });

    const [client, socket] = Object.values(new WebSocketPair());
    socket.binaryType = "arraybuffer";
    socket.accept();
    socket.addEventListener("message", ({ data }) => {
      if (data === "leave") socket.close(4002, "as requested");
      else socket.send(data);
    });
    socket.addEventListener("close", ({ code, reason }) => console.log(`closed with ${code}: ${reason}`));
    try {
      previous?.send("for the previous client");
    } catch {
      // It has closed with its invocation.
    }
    previous = socket;
    socket.send(JSON.stringify({ search, headers: Object.fromEntries(request.headers) }));

    const headers = new Headers([
      ["set-cookie", "a=1"],
      ["set-cookie", "b=2"],
    ]);
    const protocols = request.headers.get("sec-websocket-protocol");
    if (protocols) headers.set("sec-websocket-protocol", protocols.split(",").at(-1).trim());
    return new Response(null, { status: 101, webSocket: client, headers });
  },
};
