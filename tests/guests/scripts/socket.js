// Counts its client's frames, and runs them as commands.
import { bridge, broadcast, cache, clearState, setState, socketClient, states, unbridge } from "orama";

let frames = 0;

export default {
  open: (socket) => socket.send({ isOwn: socket.id === socketClient() }),
  async frame(socket, data) {
    frames++;
    if (data === "fail") throw new Error("as it was told");
    if (data === "bye") return socket.close();
    if (data === "room") {
      await setState("room", "typing", "yes");
      const seen = (await states("room")).map(({ key, value }) => key + value);
      await clearState("room", "typing");
      await bridge(socket.id, "all");
      return broadcast("all", [seen, await states("room")]);
    }
    await unbridge(socket.id, "all");
    return typeof data === "string" ? `${frames}: ${data}` : data.toReversed();
  },
  close: (_, reason) => cache.set("closed", reason),
};
