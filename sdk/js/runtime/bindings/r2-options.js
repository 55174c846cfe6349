// Converts the options of R2's methods, most of which are either an object or `Headers`.
import { bytesOf, encode } from "../bytes.js";
import { Headers } from "../headers.js";
import { text } from "./objects.js";

export const HTTP_FIELDS = Object.entries({
  contentType: "content-type",
  contentLanguage: "content-language",
  contentDisposition: "content-disposition",
  contentEncoding: "content-encoding",
  cacheControl: "cache-control",
  cacheExpiry: "expires",
});
const HEX_LENGTHS = { md5: 32, sha1: 40, sha256: 64, sha384: 96, sha512: 128 };
/** Cloudflare's messages and codes, on which applications match. */
const ERRORS = {
  smallPart: "Your proposed upload is smaller than the minimum allowed object size. (10011)",
  metadata: "Your metadata headers exceed the maximum allowed metadata size. (10012)",
  key: "The specified object name is not valid. (10020)",
  limit: "MaxKeys params must be positive integer <= 1000. (10022)",
  upload: "The specified multipart upload does not exist. (10024)",
  part: "One or more of the specified parts could not be found. (10025)",
  range: "The requested range is not satisfiable (10039)",
};

/** @template T @param {T} value @param {string} method @param {keyof typeof ERRORS} error For a falsy value. */
export function check(value, method, error) {
  if (!value) throw new Error(`${method}: ${ERRORS[error]}`);
  return value;
}

/** @param {string} method @param {unknown} key */
export const keyOf = (method, key) => (check(encode(text(key)).length <= 1024, method, "key"), text(key));

/** The metadata as it is stored. `orama r2` writes the same format. @param {string} method @param {any} options */
export function metadataOf(method, options) {
  if (options?.ssecKey) throw new TypeError("ssecKey is not supported: encrypt the value with crypto.subtle");
  const [given, httpMetadata] = [options?.httpMetadata, {}];
  for (const [field, header] of HTTP_FIELDS) {
    const value = given instanceof Headers ? given.get(header) : given?.[field];
    if (value === undefined || value === null) continue;
    httpMetadata[field] = field === "cacheExpiry" ? (new Date(value).toJSON() ?? undefined) : text(value);
  }
  const custom = Object.entries(options?.customMetadata ?? {}).map((entry) => entry.map(text));
  check(encode(custom.flat().join("")).length <= 8192, method, "metadata");
  return { httpMetadata, customMetadata: Object.fromEntries(custom), storageClass: options?.storageClass };
}

/** @param {any} options */
export function checksumOf(options) {
  const [algorithm, other] = Object.keys(HEX_LENGTHS).filter((name) => options?.[name] !== undefined);
  if (!algorithm) return;
  if (other) throw new TypeError("You cannot specify multiple hashing algorithms.");
  const [given, length] = [options[algorithm], HEX_LENGTHS[algorithm]];
  const hex = typeof given === "string" ? given.toLowerCase() : bytesOf(given).toHex();
  if (hex.length !== length || /[^\da-f]/.test(hex)) throw new TypeError(`${algorithm} must have ${length} hex digits`);
  return { algorithm, hex };
}

/** Converts `onlyIf` to the host's condition, all parts of which must hold. @param {any} onlyIf */
export function conditionOf(onlyIf) {
  if (!onlyIf) return;
  const isHeaders = onlyIf instanceof Headers;
  /** A weak etag keeps its `W/`, and so equals no other. @param {string} field @param {string} header */
  function etags(field, header) {
    const value = isHeaders ? onlyIf.get(header) : onlyIf[field];
    if (value === undefined || value === null) return;
    if (!isHeaders && /^".*"$/.test(value))
      throw new TypeError(`Conditional ETag should not be wrapped in quotes (${value}).`);
    const list = isHeaders ? value.match(/\*|(W\/)?"[^"]*"/g)?.map((etag) => etag.replaceAll('"', "")) : [text(value)];
    if (!list) throw new Error(`Invalid ETag in ${header} header`);
    return list;
  }
  /** @param {string} field @param {string} header @param {number} withinSecond */
  function time(field, header, withinSecond) {
    const at = Math.max(0, +new Date((isHeaders ? onlyIf.get(header) : onlyIf[field]) ?? NaN));
    if (!Number.isNaN(at)) return isHeaders || onlyIf.secondsGranularity ? at - (at % 1000) + withinSecond : at;
  }
  const matches = etags("etagMatches", "if-match");
  const differs = etags("etagDoesNotMatch", "if-none-match")?.map((etag) =>
    isHeaders ? etag.replace("W/", "") : etag,
  );
  // As in HTTP, an etag overrides a date. `after` still requires that the key exists.
  const before = matches ? undefined : time("uploadedBefore", "if-unmodified-since", 0);
  const after = time("uploadedAfter", "if-modified-since", 999);
  return { matches, differs, before, after: differs && after ? 0 : after };
}

/** @param {import("./objects.js").Info} info @param {any} condition */
export function satisfies({ etag, uploaded }, { matches = ["*"], differs = [], before = Infinity, after = 0 } = {}) {
  const isSame = (/** @type {string} */ other) => other === "*" || other === etag;
  return matches.some(isSame) && !differs.some(isSame) && uploaded < before && uploaded > after;
}

/** A header that is not one satisfiable range selects the whole object. @param {any} range @param {number} size */
export function rangeOf(range, size) {
  if (!range || range instanceof Headers) {
    const [, first, last] = /^bytes *= *(\d*) *- *(\d*)$/i.exec(range?.get("range") ?? "") ?? [];
    const offset = first ? +first : size - +last;
    const length = (first && last ? Math.min(+last + 1, size) : size) - offset;
    return offset >= 0 && length > 0 ? { offset, length } : { offset: 0, length: size };
  }
  const {
    suffix,
    offset = Math.max(0, size - (suffix ?? size)),
    length = suffix ?? Math.max(0, size - offset),
  } = range;
  if (suffix !== undefined && (range.offset ?? range.length) !== undefined)
    throw new TypeError("Suffix is incompatible with offset and length.");
  if (![offset, length].every((value) => value >= 0 && Math.trunc(value) === +value))
    throw new RangeError("Invalid range. Its numbers must be integers of at least 0.");
  check(offset < size && length > 0, "get", "range");
  return { offset: +offset, length: Math.min(length, size - offset) };
}
