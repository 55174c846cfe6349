// The subset of ASN.1 DER that key formats need.
import { concat } from "../bytes.js";

export const [INTEGER, BITS, OCTETS, NULL, OID, SEQUENCE] = [2, 3, 4, 5, 6, 0x30];

/** Encodes an element whose content is the concatenated chunks. */
export function element(tag, ...chunks) {
  const content = concat(chunks);
  const { length } = content;
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 255];
  return concat([[tag, ...size], content]);
}

/** Encodes unsigned big-endian bytes as an INTEGER. */
export const integer = (bytes) => element(INTEGER, bytes[0] >= 0x80 ? [0] : [], bytes);
export const bits = (bytes) => element(BITS, [0], bytes);

export const invalidKey = () => new DOMException("Invalid keyData", "DataError");

/** Parses consecutive elements. */
export function elements(bytes) {
  const found = [];
  for (let at = 0; at < bytes.length; ) {
    const tag = bytes[at++];
    let length = bytes[at++];
    if (length >= 0x80) length = bytes.subarray(at, (at += length - 0x80)).reduce((sum, byte) => sum * 256 + byte, 0);
    if (!(at + length <= bytes.length)) throw invalidKey();
    found.push({ tag, content: bytes.subarray(at, (at += length)) });
  }
  return found;
}

/** The content of an element, which must have this tag. */
export function content(element, tag) {
  if (element?.tag !== tag) throw invalidKey();
  return element.content;
}

/** Parses the elements of the SEQUENCE at the start of the bytes. */
export const sequence = (bytes) => elements(content(elements(bytes)[0], SEQUENCE));

export function unsigned(bytes) {
  const first = bytes.findIndex((byte) => byte !== 0);
  if (first < 0) throw invalidKey();
  return bytes.slice(first);
}
