// One file: its metadata and a preview, which is only ever text or an <img>.
import {
  button,
  can,
  card,
  code,
  confirm,
  empty,
  facts,
  format,
  h,
  header,
  region,
  saveFile,
  text,
  toast,
} from "../../ui.js";

/** @typedef {Schemas["FileStatus"]} StoredFile */

const TEXT_BYTES = 64 * 1024;
const IMAGE_BYTES = 10 * 1024 * 1024;

/** A name has at most 255 bytes, so it is never cut. @param {StoredFile} file */
export const nameOf = ({ name, cid }) => text(name || cid, 255);

/** @param {View} view @param {StoredFile} file @param {number} [bytes] how much of its start to read */
async function read(view, { cid, size }, bytes = size) {
  const headers = bytes < size ? { range: `bytes=0-${bytes - 1}` } : undefined;
  return (await view.api.send("GET", "/v1/storage/get/{cid}", { params: { cid }, headers })).blob();
}

/** @param {View} view @param {StoredFile} file */
export const download = async (view, file) => saveFile(file.name || file.cid, await read(view, file));

/** @param {View} view @param {StoredFile} file */
export function remove(view, { cid, name }) {
  const consequence = "Functions can no longer read it, and its signed URLs stop working.";
  return confirm("Delete file", name || cid, consequence, async () => {
    await view.api.delete("/v1/storage/unpin/{cid}", { cid });
    toast("File deleted");
  });
}

/** The start of a file as text, unless it is binary. @param {Uint8Array} bytes @param {boolean} isPartial */
export function decode(bytes, isPartial) {
  try {
    return bytes.includes(0)
      ? undefined
      : new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: isPartial });
  } catch {
    return undefined;
  }
}

/**
 * An image, if the browser can decode the bytes. It uses a `data:` URL, which has no origin. With a `blob:` URL, an SVG
 * opened in its own tab could run scripts in the console's origin.
 * @param {Blob} blob @param {string} type
 */
async function image(blob, type) {
  const element = h("img", {
    alt: "Preview of the file",
    src: `data:${type};base64,${(await blob.bytes()).toBase64()}`,
  });
  Object.assign(element.style, { maxWidth: "100%", maxHeight: "70vh", alignSelf: "center", objectFit: "contain" });
  return element.decode().then(
    () => element,
    () => undefined,
  );
}

/** @param {View} view @param {StoredFile} file */
async function preview(view, file) {
  if (!file.size) return empty("This file is empty", "It has no bytes to show.");
  const isPartial = file.size > TEXT_BYTES;
  const start = await read(view, file, TEXT_BYTES);
  const source = decode(await start.bytes(), isPartial);
  const isSvg = /\.svg$/i.test(file.name);
  const mayBeImage = file.size <= IMAGE_BYTES && (isSvg || source === undefined);
  const picture =
    mayBeImage &&
    (await image(isPartial ? await read(view, file) : start, isSvg ? "image/svg+xml" : "application/octet-stream"));
  const advice = `Previews show text, and images of up to ${format.bytes(IMAGE_BYTES)}. Download the file to open it.`;
  if (source === undefined) return picture || empty("No preview", advice);
  return [
    picture,
    code(source),
    isPartial && h("p.muted", `Showing the first ${format.bytes(TEXT_BYTES)}. Download the file for the rest.`),
  ];
}

/** @param {View} view @param {string} cid */
export async function filePage(view, cid) {
  const file = await view.api.get("/v1/storage/status/{cid}", { cid });
  const back = view.href({ file: "" });
  const actions = [
    button("Download", () => download(view, file), { icon: "download" }),
    can("admin") &&
      button("Delete file", async () => (await remove(view, file)) && view.go(back), { kind: "danger", icon: "trash" }),
  ];
  const details = facts({
    Size: format.bytes(file.size),
    Stored: format.dateTime(file.created_at),
    Expires: file.expires_at ? format.dateTime(file.expires_at) : "Never",
    Replicas: `${file.replication_factor} of ${file.replication_max}`,
    Nodes: file.peers.join(", "),
  });
  const content = region(view, () => preview(view, file));
  return [
    header(nameOf(file), { parent: ["Files", back], actions }),
    h("div.card.padded.stack", details, h("div", h("small.muted", "Content ID"), code(cid))),
    card("Preview", content),
  ];
}
