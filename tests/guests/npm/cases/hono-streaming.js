// hono: server-sent events and streamed text
import { Hono } from "hono";
import { streamSSE, streamText } from "hono/streaming";

const app = new Hono();
app.get("/", (c) =>
  streamSSE(c, async (stream) => {
    for (const id of ["1", "2", "3"]) {
      await stream.writeSSE({ data: `tick ${id}`, event: "time-update", id });
      await stream.sleep(10);
    }
  }),
);
app.get("/text", (c) =>
  streamText(c, async (stream) => {
    await stream.writeln("Hello");
    await stream.write("Hono!");
  }),
);

export default app;
