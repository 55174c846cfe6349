// `FormData`, and its multipart and URL-encoded body formats.
import { system } from "orama:native";
import { Blob, File, contentOf, withContent } from "./blob.js";
import { concat, decode, encode, tag } from "./bytes.js";
import { PairList, URLSearchParams, wellFormed } from "./search-params.js";

function entry(value, name) {
  if (!(value instanceof Blob)) return wellFormed(value);
  if (value instanceof File && name === undefined) return value;
  // @ts-expect-error: only a File has `lastModified`. For a Blob it defaults to the current time.
  return new File([value], name ?? "blob", { type: value.type, lastModified: value.lastModified });
}

export class FormData extends PairList {
  constructor(form = undefined) {
    super();
    if (form !== undefined) throw new TypeError("FormData takes no argument, because there are no HTML forms");
  }

  append(name, value, fileName) {
    super.append(name, entry(value, fileName));
  }

  set(name, value, fileName) {
    super.set(name, entry(value, fileName));
  }
}

tag(FormData);

const withCrLf = (text) => text.replace(/\r?\n|\r/g, "\r\n");
const quoted = (name) => `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;

/** Encodes a form as multipart. Returns the bytes and the content type. */
export function writeForm(form) {
  const random = new Uint8Array(16);
  system.fill(random);
  const boundary = `----form-${random.toHex()}`;
  const chunks = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(withCrLf(name))}`;
    if (typeof value === "string") return [encode(`${head}\r\n\r\n${withCrLf(value)}\r\n`)];
    const type = value.type || "application/octet-stream";
    return [
      encode(`${head}; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`),
      contentOf(value),
      encode("\r\n"),
    ];
  });
  return [concat([...chunks, encode(`--${boundary}--\r\n`)]), `multipart/form-data; boundary=${boundary}`];
}

/** A parameter of a header, such as `name` in `form-data; name="a"`. */
function parameter(header, key) {
  for (const [, name, inQuotes, plain] of header.matchAll(/;\s*([^=;\s]+)=(?:"([^"]*)"|([^;\s]*))/g)) {
    if (name.toLowerCase() === key) return (inQuotes ?? plain).replace(/%(?:22|0D|0A)/gi, decodeURIComponent);
  }
}

/** The files of the form share `bytes`. */
export function readForm(bytes, type) {
  const form = new FormData();
  if (/^application\/x-www-form-urlencoded\b/i.test(type)) {
    for (const [name, value] of new URLSearchParams(`&${decode(bytes)}`)) form.append(name, value);
    return form;
  }
  const boundary = /^multipart\/form-data\b/i.test(type) && parameter(type, "boundary");
  if (!boundary)
    throw new TypeError('Content-Type is not "multipart/form-data" or "application/x-www-form-urlencoded"');
  const parseError = () => new TypeError("Failed to parse body as FormData");
  const delimiter = `--${boundary}`;
  const delimiterBytes = encode(delimiter).length;
  let at = system.indexOf(bytes, delimiter, 0);
  if (at < 0) throw parseError();
  for (at += delimiterBytes; decode(bytes.subarray(at, at + 2)) !== "--"; ) {
    const headEnd = system.indexOf(bytes, "\r\n\r\n", at);
    const end = system.indexOf(bytes, `\r\n${delimiter}`, headEnd + 2);
    if (headEnd < 0 || end < 0) throw parseError();
    const head = decode(bytes.subarray(at, headEnd));
    const disposition = /^content-disposition:(.*)/im.exec(head)?.[1] ?? "";
    const [name, fileName] = [parameter(disposition, "name"), parameter(disposition, "filename")];
    if (name === undefined) throw parseError();
    const content = bytes.subarray(headEnd + 4, end);
    const type = /^content-type:(.*)/im.exec(head)?.[1].trim() ?? "text/plain";
    form.append(
      name,
      fileName === undefined ? decode(content) : withContent(new File([], fileName, { type }), content),
    );
    at = end + 2 + delimiterBytes;
  }
  return form;
}
