// `CryptoKey`, and the key formats: raw, JWK, SPKI and PKCS #8.
//
// Key material is held as the members of the key's JWK, decoded to bytes.
import { concat, tag } from "../bytes.js";
import { webCall } from "../web-call.js";
import { BITS, INTEGER, NULL, OCTETS, OID, SEQUENCE } from "./der.js";
import { bits, content, element, elements, integer, invalidKey, sequence, unsigned } from "./der.js";

export let materialOf;

export const typeOf = (material) => (material.k ? "secret" : material.d ? "private" : "public");

export class CryptoKey {
  #material;

  static {
    materialOf = (key) => key.#material;
  }

  constructor(algorithm, material, extractable, usages) {
    if (!material) throw new TypeError("Illegal constructor");
    this.#material = material;
    this.type = typeOf(material);
    this.extractable = Boolean(extractable);
    this.algorithm = algorithm;
    this.usages = usages;
    Object.freeze(this);
  }
}

tag(CryptoKey);

export const unsupported = (feature) => new DOMException(`${feature} is not supported`, "NotSupportedError");

const oid = (hex) => element(OID, Uint8Array.fromHex(hex));

function sized(bytes, length) {
  if (bytes?.length !== length) throw invalidKey();
  return bytes.slice();
}

const RSA_PRIVATE = ["n", "e", "d", "p", "q", "dp", "dq", "qi"];
const integers = (names, found) =>
  Object.fromEntries(names.map((name, at) => [name, unsigned(content(found[at], INTEGER))]));

function nistCurve(crv, hex, size) {
  const coordinates = (point) => ({ x: point.slice(1, 1 + size), y: point.slice(1 + size) });
  const writePublic = ({ x, y }) => concat([[4], x, y]);
  const readPublic = (point) => coordinates(webCall("crypto.checkPoint", crv, point));
  const pairOf = (d) => ({ ...coordinates(webCall("crypto.publicKey", crv, d)), d });
  return {
    jwk: { kty: "EC", crv },
    members: [["x", "y"], ["d"]],
    size,
    readMember: (bytes) => sized(bytes, size),
    identifier: concat([oid("2a8648ce3d0201"), oid(hex)]),
    pairOf,
    readPublic,
    writePublic,
    readPrivate(bytes) {
      const [, secret, ...rest] = sequence(bytes);
      const d = sized(content(secret, OCTETS), size);
      const point = rest.find(({ tag }) => tag === 0xa1);
      return point ? { ...readPublic(content(elements(point.content)[0], BITS).subarray(1)), d } : pairOf(d);
    },
    writePrivate: (key) =>
      element(SEQUENCE, integer([1]), element(OCTETS, key.d), element(0xa1, bits(writePublic(key)))),
  };
}

function curve25519(crv, hex) {
  const pairOf = (d) => ({ x: webCall("crypto.publicKey", crv, d), d });
  return {
    jwk: { kty: "OKP", crv },
    members: [["x"], ["d"]],
    size: 32,
    readMember: (bytes) => sized(bytes, 32),
    identifier: oid(hex),
    pairOf,
    readPublic: (bytes) => ({ x: sized(bytes, 32) }),
    writePublic: ({ x }) => x,
    readPrivate: (bytes) => pairOf(sized(content(elements(bytes)[0], OCTETS), 32)),
    writePrivate: ({ d }) => element(OCTETS, d),
  };
}

/** For each kind of key pair: its JWK members, its DER algorithm identifier, and how to read and write both keys. */
export const KINDS = {
  __proto__: null,
  "P-256": nistCurve("P-256", "2a8648ce3d030107", 32),
  "P-384": nistCurve("P-384", "2b81040022", 48),
  Ed25519: curve25519("Ed25519", "2b6570"),
  X25519: curve25519("X25519", "2b656e"),
  RSA: {
    jwk: { kty: "RSA" },
    members: [RSA_PRIVATE.slice(0, 2), RSA_PRIVATE.slice(2)],
    readMember: unsigned,
    identifier: concat([oid("2a864886f70d010101"), element(NULL)]),
    readPublic: (bytes) => integers(["n", "e"], sequence(bytes)),
    writePublic: ({ n, e }) => element(SEQUENCE, integer(n), integer(e)),
    readPrivate: (bytes) => integers(RSA_PRIVATE, sequence(bytes).slice(1)),
    writePrivate: (key) => element(SEQUENCE, integer([0]), ...RSA_PRIVATE.map((name) => integer(key[name]))),
  },
};

/** The material of the public key that belongs to a private key. */
export const publicPart = (kind, material) => Object.fromEntries(kind.members[0].map((name) => [name, material[name]]));

export const modulusLength = ({ n }) => n.length * 8 + 24 - Math.clz32(n[0]);

export const SECRET = { jwk: { kty: "oct" }, members: [["k"], []], readMember: (bytes) => bytes };

function checkIdentifier(kind, found) {
  if (content(found, SEQUENCE).toHex() !== kind.identifier.toHex())
    throw new DOMException("Invalid key type", "DataError");
}

function readJwk(kind, jwk) {
  if (Object.entries(kind.jwk).some(([name, value]) => jwk?.[name] !== value)) throw invalidKey();
  const read = (name) => {
    if (!/^[\w-]+={0,2}$/.test(jwk[name] ?? "")) throw invalidKey();
    try {
      return [name, kind.readMember(Uint8Array.fromBase64(jwk[name], { alphabet: "base64url" }))];
    } catch {
      throw invalidKey();
    }
  };
  const material = Object.fromEntries((jwk.d === undefined ? kind.members[0] : kind.members.flat()).map(read));
  if (material.y) kind.readPublic(kind.writePublic(material));
  return material;
}

/** Parses key material. `data` is a JWK or bytes. */
export function readKey(kind, format, data) {
  if (format === "jwk") return readJwk(kind, data);
  if (format === "raw" && kind === SECRET) return { k: data.slice() };
  if (format === "raw" && kind !== KINDS.RSA) return kind.readPublic(data);
  if (format === "spki" && kind !== SECRET) {
    const [identifier, key] = sequence(data);
    checkIdentifier(kind, identifier);
    return kind.readPublic(content(key, BITS).subarray(1));
  }
  if (format === "pkcs8" && kind !== SECRET) {
    const [, identifier, key] = sequence(data);
    checkIdentifier(kind, identifier);
    return kind.readPrivate(content(key, OCTETS));
  }
  throw unsupported(`The format ${format} for such a key`);
}

export function writeKey(kind, format, material) {
  if (format === "jwk") {
    const write = (name) => [name, material[name].toBase64({ alphabet: "base64url", omitPadding: true })];
    const present = kind.members.flat().filter((name) => name in material);
    return { ...kind.jwk, ...Object.fromEntries(present.map(write)) };
  }
  if (format === "raw" && kind === SECRET) return material.k.slice();
  if (kind !== SECRET) {
    const identifier = element(SEQUENCE, kind.identifier);
    if (format === "pkcs8" && material.d)
      return element(SEQUENCE, integer([0]), identifier, element(OCTETS, kind.writePrivate(material)));
    if (format === "spki" && !material.d) return element(SEQUENCE, identifier, bits(kind.writePublic(material)));
    if (format === "raw" && !material.d && kind !== KINDS.RSA) return kind.writePublic(material).slice();
  }
  throw new DOMException(`Unable to export this key in the format ${format}`, "InvalidAccessError");
}
