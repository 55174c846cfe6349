// See function.go. With `gate`, the open handler also waits for that URL.
import { bridge, broadcast, caller, disconnectUser, fail, trigger, unbridgeUser } from "orama";

async function waitFor(url) {
  while (!(await fetch(url)).ok) await new Promise((go) => setTimeout(go, 20));
}

export default {
  async open(socket) {
    const query = new URL(socket.request.url).searchParams;
    if (!query.has("room") || trigger() !== "websocket") fail(403, "which room?");
    if (query.has("gate")) await waitFor(query.get("gate"));
    await bridge(socket.id, "room");
  },
  async frame(socket, data) {
    const [command, user] = data.split(" ");
    switch (command) {
      case "fail":
        throw new Error("on purpose");
      case "leave":
        await broadcast("room", "1");
        await socket.send("2");
        await broadcast("room", "3");
        return socket.close();
      case "wait":
        await broadcast("room", "waiting");
        return waitFor(user);
      case "mute":
        await unbridgeUser(user, "room");
        return broadcast("room", "muted");
      case "kick":
        return disconnectUser(user);
      default:
        return data;
    }
  },
  close: (_socket, reason) => broadcast("room", `${caller().subject} ${reason}`),
};
