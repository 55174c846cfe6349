// `URL`. The node parses IP addresses and internationalized domain names: see actors/web/src/url.rs.
import { tag } from "./bytes.js";
import { URLSearchParams, mirrorQuery, percentEncode, wellFormed } from "./search-params.js";
import { webText } from "./web-call.js";

/** The special schemes with their default ports. */
const PORTS = { __proto__: null, ftp: "21", file: "", http: "80", https: "443", ws: "80", wss: "443" };
const isSpecial = (scheme) => scheme in PORTS;

// The percent-encode set of each component.
const OPAQUE = /[^ -~]+/g;
const FRAGMENT = /(?:[^!-~]|["<>`])+/g;
const QUERY = /(?:[^!-~]|["#<>])+/g;
const SPECIAL_QUERY = /(?:[^!-~]|["#<>'])+/g;
const PATH = /(?:[^!-~]|["#<>?^`{}])+/g;
const USER = /(?:[^!-~]|["#<>?`{}/:;=@[\\\]^|])+/g;

// Both match every string.
const PARTS = /^(?:([a-zA-Z][a-zA-Z0-9+.-]*):)?([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/s;
const HOST_AND_PORT = /^(\[[^\]]*\]|[^:]*)(?::(.*))?$/s;

/** The usual URL of a request, whose path and query need no change. */
const PLAIN = /^(https?):\/\/([\w.-]+)(?::(\d+))?((?:\/(?!\.|%2[eE])[\w!$-.:;=@~]*)*)(?:\?([!$-&(-;=?-~]*))?$/;
/** An ASCII domain whose last label is not a number. */
const DOMAIN = /^(?:[\w-]+\.)*[a-z][\w-]*$/i;
/** The Windows drive letter at the start of a `file:` URL's path. */
const DRIVE = /^\/[a-z][:|](?=\/|$)/i;

const oneLine = (value) => wellFormed(value).replace(/[\t\n\r]/g, "");
const encodeQuery = (query, scheme) => percentEncode(query, isSpecial(scheme) ? SPECIAL_QUERY : QUERY);
const isOpaque = (url) => url.host === null && !url.path.startsWith("/");

/** The last plain URL and its components. Frameworks parse the URL of a request up to ten times. */
let lastText, lastUrl;
export const forgetUrl = () => (lastText = lastUrl = undefined);

/** Returns the components of a URL, or null if it is invalid. An absent host, query or fragment is null. */
function parse(input, base) {
  const text = `${input}`;
  if (text !== lastText) {
    const plain = PLAIN.exec(text);
    if (!plain) return parseAny(text, base);
    const url = { scheme: plain[1], host: "", port: "", path: plain[4] || "/", query: plain[5] ?? null };
    if (!setHost(url, plain[2]) || (plain[3] && !setPort(url, plain[3]))) return null;
    lastText = text;
    lastUrl = url;
  }
  const { scheme, host, port, path, query } = lastUrl;
  return { scheme, username: "", password: "", host, port, path, query, fragment: null };
}

function parseAny(input, base) {
  let [, scheme, rest, query, fragment] = /** @type {string[]} */ (
    PARTS.exec(oneLine(input).replace(/^[\0- ]+|[\0- ]+$/g, ""))
  );
  scheme = scheme?.toLowerCase();
  const isRelative = !scheme || (isSpecial(scheme) && scheme === base?.scheme);
  if (isRelative && (!base || (isOpaque(base) && (rest || query !== undefined || fragment === undefined)))) return null;
  scheme ??= base.scheme;
  if (isSpecial(scheme)) rest = rest.replaceAll("\\", "/");
  if (scheme === "file") rest = withDrive(rest, isRelative ? base.path : "");
  const host = scheme === "file" ? "" : null;
  let url = { scheme, username: "", password: "", host, port: "", path: "", query: null };
  const skipsSlashes = isSpecial(scheme) && scheme !== "file";
  if (rest.startsWith("//") || (skipsSlashes && !isRelative)) {
    const [, authority, path] = /** @type {string[]} */ (
      (skipsSlashes ? /^\/*([^/]*)(.*)$/s : /^\/\/([^/]*)(.*)$/s).exec(rest)
    );
    if (!setAuthority(url, authority)) return null;
    url.path = normalPath(path, scheme);
  } else if (isRelative) {
    url = { ...base };
    const directory = rest.startsWith("/") ? "" : base.path.slice(0, base.path.lastIndexOf("/") + 1) || "/";
    if (rest) Object.assign(url, { path: normalPath(directory + rest, scheme), query: null });
  } else if (rest.startsWith("/") || scheme === "file") {
    url.path = normalPath(rest, scheme);
  } else {
    url.path = percentEncode(rest, OPAQUE).replace(/ $/, "%20");
  }
  if (query !== undefined) url.query = encodeQuery(query, scheme);
  url.fragment = fragment === undefined ? null : percentEncode(fragment, FRAGMENT);
  return url;
}

/** A drive letter is never a host or a relative path, and an absolute path stays on the drive of the base. */
function withDrive(rest, basePath) {
  if (DRIVE.test(`/${rest}`) || (rest.startsWith("//") && DRIVE.test(rest.slice(1)))) return `/${rest}`;
  return /^\/(?!\/)/.test(rest) && !DRIVE.test(rest) ? (DRIVE.exec(basePath)?.[0] ?? "") + rest : rest;
}

/** Returns the serialized host, or null if it is invalid. */
function parseHost(text, scheme) {
  if (!isSpecial(scheme) && !text.startsWith("["))
    return /[\0 #/:<>?@[\\\]^|]/.test(text) ? null : percentEncode(text, OPAQUE);
  return DOMAIN.test(text) ? text.toLowerCase() : webText("url.host", undefined, text) || null;
}

function setAuthority(url, authority) {
  if (url.scheme === "file") return setHost(url, authority);
  const at = authority.lastIndexOf("@");
  const [, host, port] = /** @type {string[]} */ (HOST_AND_PORT.exec(authority.slice(at + 1)));
  if (host === "" && (at >= 0 || port !== undefined)) return false;
  if (at >= 0) {
    const [username, ...password] = authority.slice(0, at).split(":");
    url.username = percentEncode(username, USER);
    url.password = percentEncode(password.join(":"), USER);
  }
  return setHost(url, host) && setPort(url, port ?? "");
}

function setHost(url, text) {
  const isFile = url.scheme === "file";
  const host = isFile && text === "" ? "" : parseHost(text, url.scheme);
  if (host !== null) url.host = isFile && host === "localhost" ? "" : host;
  return host !== null;
}

function setPort(url, text) {
  if (!/^\d*$/.test(text) || Number(text) > 65535) return false;
  const port = text && `${Number(text)}`;
  url.port = port === PORTS[url.scheme] ? "" : port;
  return true;
}

/** Escapes a path, and resolves its `.` and `..`. */
function normalPath(path, scheme) {
  if (path === "") return isSpecial(scheme) ? "/" : "";
  path = percentEncode(path.startsWith("/") ? path : `/${path}`, PATH);
  if (scheme === "file") path = path.replace(DRIVE, (drive) => drive.replace("|", ":"));
  if (!/\/(?:\.|%2e)/i.test(path)) return path;
  const normalized = [];
  const segments = path.slice(1).split("/");
  segments.forEach((segment, at) => {
    const dots = segment.replace(/%2e/gi, ".");
    const isAtDrive = scheme === "file" && normalized.length === 1 && DRIVE.test(`/${normalized[0]}`);
    if (dots === ".." && !isAtDrive) normalized.pop();
    if (dots !== "." && dots !== "..") normalized.push(segment);
    else if (at === segments.length - 1) normalized.push("");
  });
  return `/${normalized.join("/")}`;
}

function parseWithBase(input, base) {
  if (base === undefined) return parse(input);
  base = parse(base);
  return base && parse(input, base);
}

export class URL {
  #url;
  #params;

  constructor(input, base) {
    this.#url = parseWithBase(input, base);
    if (!this.#url) throw new TypeError(`Invalid URL: ${input}`);
  }

  static canParse(input, base) {
    return parseWithBase(input, base) !== null;
  }

  static parse(input, base) {
    return URL.canParse(input, base) ? new URL(input, base) : null;
  }

  get href() {
    const { scheme, username, password, host, path, query, fragment } = this.#url;
    const user = username || password ? `${username}${password && `:${password}`}@` : "";
    // Without a host, prefix a path that starts with `//` with `/.`, so that it is not parsed as a host.
    const authority = host !== null ? `//${user}${this.host}` : path.startsWith("//") ? "/." : "";
    const search = query === null ? "" : `?${query}`;
    return `${scheme}:${authority}${path}${search}${fragment === null ? "" : `#${fragment}`}`;
  }

  set href(value) {
    this.#url = new URL(value).#url;
    if (this.#params) this.#mirror();
  }

  get origin() {
    const { scheme, path } = this.#url;
    if (scheme === "blob" && /^https?:/.test(path)) return URL.parse(path)?.origin ?? "null";
    return PORTS[scheme] ? `${scheme}://${this.host}` : "null";
  }

  get protocol() {
    return `${this.#url.scheme}:`;
  }

  set protocol(value) {
    const url = this.#url;
    const scheme = /^([a-z][a-z0-9+.-]*)(?::|$)/.exec(oneLine(value).toLowerCase())?.[1];
    if (!scheme || isSpecial(scheme) !== isSpecial(url.scheme) || (url.scheme === "file" && !url.host)) return;
    if (scheme === "file" && (url.username || url.password || url.port)) return;
    url.scheme = scheme;
    setPort(url, url.port);
  }

  get #mayHaveUser() {
    return this.#url.host && this.#url.scheme !== "file";
  }

  get username() {
    return this.#url.username;
  }

  set username(value) {
    if (this.#mayHaveUser) this.#url.username = percentEncode(wellFormed(value), USER);
  }

  get password() {
    return this.#url.password;
  }

  set password(value) {
    if (this.#mayHaveUser) this.#url.password = percentEncode(wellFormed(value), USER);
  }

  get host() {
    return this.hostname + (this.#url.port && `:${this.#url.port}`);
  }

  set host(value) {
    this.#setHost(value, this.#url.scheme !== "file");
  }

  #setHost(value, mayHavePort) {
    const url = this.#url;
    const [authority] = oneLine(value).split(isSpecial(url.scheme) ? /[/?#\\]/ : /[/?#]/);
    const [, host, port] = /** @type {string[]} */ (HOST_AND_PORT.exec(authority));
    if (isOpaque(url) || (port !== undefined && !(mayHavePort && host))) return;
    if (!host && (url.username || url.password || url.port)) return;
    if (setHost(url, host) && port) this.port = port;
  }

  get hostname() {
    return this.#url.host ?? "";
  }

  set hostname(value) {
    this.#setHost(value, false);
  }

  get port() {
    return this.#url.port;
  }

  set port(value) {
    const digits = `${value}` === "" ? [""] : /^\d+/.exec(oneLine(value));
    if (digits && this.#mayHaveUser) setPort(this.#url, digits[0]);
  }

  get pathname() {
    return this.#url.path;
  }

  set pathname(value) {
    const url = this.#url;
    const path = isSpecial(url.scheme) ? oneLine(value).replaceAll("\\", "/") : oneLine(value);
    if (!isOpaque(url)) url.path = normalPath(path, url.scheme) || (url.host === null ? "/" : "");
  }

  get search() {
    return this.#url.query ? `?${this.#url.query}` : "";
  }

  set search(value) {
    this.#url.query = `${value}` === "" ? null : encodeQuery(oneLine(value).replace(/^\?/, ""), this.#url.scheme);
    if (this.#params) this.#mirror();
  }

  get searchParams() {
    return this.#params ?? this.#mirror();
  }

  #mirror() {
    this.#params ??= new URLSearchParams();
    return mirrorQuery(this.#params, this.#url.query ?? "", () => (this.#url.query = `${this.#params}` || null));
  }

  get hash() {
    return this.#url.fragment ? `#${this.#url.fragment}` : "";
  }

  set hash(value) {
    this.#url.fragment = `${value}` === "" ? null : percentEncode(oneLine(value).replace(/^#/, ""), FRAGMENT);
  }

  toString() {
    return this.href;
  }

  toJSON() {
    return this.href;
  }
}

tag(URL);
