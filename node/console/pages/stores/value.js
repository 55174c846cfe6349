// One KV value or R2 object: its metadata, and the start of its content, which is only ever text.
import { button, card, code, empty, facts, format, h, header, parseJson, region, saveFile, toJson } from "../../ui.js";
import { decode } from "../files/file.js";
import { exact, HIDDEN, hex, parseStore } from "./names.js";

const TEXT_BYTES = 64 * 1024;
const BINARY_BYTES = 256;
const LINE_BYTES = 16;

/** @param {View} view @param {string} store @param {string} key @param {Record<string, string>} [headers] */
async function read(view, store, key, headers) {
  // `Object()` stops the client from dropping an empty key.
  const response = await view.api.send("GET", "/v1/objects/value", { params: { store, key: Object(key) }, headers });
  return response.blob();
}

/** @param {View} view @param {string} store @param {string} key */
export async function download(view, store, key) {
  const name = key.slice(key.lastIndexOf("/") + 1).replace(HIDDEN, "_");
  saveFile(name || "value", await read(view, store, key));
}

/** Lines with an offset and bytes in hexadecimal. @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += LINE_BYTES) {
    const line = Array.from(bytes.subarray(at, at + LINE_BYTES), (byte) => hex(byte, 2));
    lines.push(`${hex(at, 4)}  ${line.join(" ")}`);
  }
  return lines.join("\n");
}

/** @param {View} view @param {string} store @param {Schemas["ObjectInfo"]} object */
async function preview(view, store, { key, size }) {
  if (!size) return empty("This value is empty", "It has no bytes to show.");
  const start = await (await read(view, store, key, { range: `bytes=0-${TEXT_BYTES - 1}` })).bytes();
  const source = decode(start, size > TEXT_BYTES);
  const limit = source === undefined ? BINARY_BYTES : TEXT_BYTES;
  return [
    source === undefined && h("p.muted", "This value is binary, so it is shown in hexadecimal."),
    code(source ?? hexDump(start.subarray(0, limit))),
    size > limit && h("p.muted", `Showing the first ${format.bytes(limit)}. Download the value for the rest.`),
  ];
}

/** @param {string} metadata */
function indented(metadata) {
  try {
    return toJson(parseJson(metadata), 2);
  } catch {
    return metadata;
  }
}

/** @param {View} view @param {string} store @param {string} key */
export async function valuePage(view, store, key) {
  // A key sorts before all others that start with it.
  const [object] = (await view.api.get("/v1/objects/keys", { store, prefix: key, limit: 1 })).objects;
  /** @type {[string, string]} */
  const parent = [exact(parseStore(store).name).textContent, view.href({ key: "" })];
  if (object?.key !== key)
    return [
      header(exact(key), { parent }),
      h("div.card", empty("No such key", "It may have expired or been deleted.")),
    ];
  const details = facts({
    Size: format.bytes(object.size),
    Stored: format.dateTime(object.uploaded),
    Expires: object.expires ? `${format.dateTime(object.expires)} (${format.relative(object.expires)})` : "Never",
    ETag: object.etag,
  });
  const actions = button("Download", () => download(view, store, key), { icon: "download" });
  const content = region(view, () => preview(view, store, object));
  return [
    header(exact(key), { parent, actions }),
    h("div.card.padded", details),
    card("Value", content),
    card("Metadata", object.metadata ? code(indented(object.metadata)) : h("p.muted", "None")),
  ];
}
