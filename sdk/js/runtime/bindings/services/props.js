// `ctx.props` travel as a text: JSON, or else "#" and a serialized value in base64. Only `ctx.exports` sends the second
// form, so the plain engine never gets it.
import { deserialize, pack } from "../durable-objects/values.js";

const SERIALIZED = "#";

/** @param {unknown} props */
export function writeProps(props) {
  const packed = pack(props, true);
  return typeof packed === "string" ? packed.slice(1) : SERIALIZED + packed.toBase64();
}

/** @param {string} text */
export const readProps = (text) =>
  text.startsWith(SERIALIZED) ? deserialize(Uint8Array.fromBase64(text.slice(1))) : JSON.parse(text);
