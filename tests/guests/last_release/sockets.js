// The probe with the handlers of a WebSocket.
import { fail } from "orama";
import probe, { OUTPUT, report } from "./probe.js";

export default {
  ...probe,
  async open({ id, protocol, request }) {
    await report("open", "", request, { client_id: id, protocol });
    if (new URL(request.url).searchParams.has("reject")) fail(403, "on purpose");
  },
  async frame(socket, data) {
    await report(data, data, socket.request, { client_id: socket.id });
    return data === "leave" ? socket.close() : OUTPUT;
  },
  close: ({ id, request }, reason) => report("close", reason, request, { client_id: id }),
};
