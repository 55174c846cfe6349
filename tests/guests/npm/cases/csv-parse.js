// csv-parse: parse CSV in a pipeline of Node.js streams
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { parse } from "csv-parse";

export default {
  async fetch() {
    const source = Readable.from(["name,city\nAda,Lon", "don\nKurt,Brünn\n"]);
    return Response.json(await pipeline(source, parse({ columns: true }), (records) => Array.fromAsync(records)));
  },
};
