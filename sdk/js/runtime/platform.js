// What the parts of the module "orama" share: its error, and how values travel to the host and back.
import { bytesOf, decode, isBinary } from "./bytes.js";

export class OramaError extends Error {
  constructor(message, code) {
    super(message);
    if (code) this.code = code;
  }

  get name() {
    return "OramaError";
  }
}

/** A failure that the function expects, and that its caller is told. */
export class Failure extends Error {
  constructor(status, message) {
    if (!(Number.isInteger(status) && status >= 400 && status <= 599)) throw new RangeError("the status of a failure is from 400 to 599");
    super(message);
    this.status = status;
  }
}

export function fail(status, message) {
  throw new Failure(status, message);
}

/** Throws unless a host function has answered that it is done. */
export function done(what, answer) {
  if (!answer) throw new OramaError(`${what} was refused; the log has the reason`);
  return answer;
}

export const parsed = (what, bytes) => JSON.parse(decode(done(what, bytes)));
export const textOf = (bytes) => (bytes ? decode(bytes) : undefined);

/** Bytes as they are, and everything else as JSON. */
export const jsonOrBytes = (value) => (isBinary(value) ? bytesOf(value) : (JSON.stringify(value) ?? ""));
/** The same, but a text is sent as it is too. */
export const payload = (value) => (typeof value === "string" ? value : jsonOrBytes(value));

/** Bytes in the form that the caller has asked for. */
export function readAs(form, bytes) {
  if (form === "bytes") return bytes;
  if (form === "text") return decode(bytes);
  if (form === "json") return bytes.length > 0 ? JSON.parse(decode(bytes)) : undefined;
  throw new TypeError(`a value is read as "text", "json" or "bytes", not as ${form}`);
}

/** Whole seconds, so that nothing ends too early. 0 stands for no end. */
export function seconds(ttl = 0) {
  if (!(Number.isFinite(ttl) && ttl >= 0)) throw new RangeError(`ttl is a number of seconds, not ${ttl}`);
  return Math.ceil(ttl);
}
