// `URLPattern`. The node translates a pattern into regular expressions, and the engine runs them.
import { tag } from "./bytes.js";
import { wellFormed } from "./search-params.js";
import { URL } from "./url.js";
import { webJson } from "./web-call.js";

const COMPONENTS = ["protocol", "username", "password", "hostname", "port", "pathname", "search", "hash"];
/** The index of the first component to which `ignoreCase` applies. */
const PATHNAME = 5;
const SPECIAL_SCHEMES = ["http", "https", "ws", "wss", "ftp", "file"];

/** Returns a string, or an object with the components. */
function inputOf(value) {
  if (value instanceof URL) return value.href;
  if (value !== undefined && typeof value !== "object") return wellFormed(value);
  const keys = [...COMPONENTS, "baseURL"].filter((key) => value?.[key] !== undefined);
  return Object.fromEntries(keys.map((key) => [key, wellFormed(value[key])]));
}

/** Prefers the flag `u` to the standard's `v`, where QuickJS rejects a literal `-` or `/`. Set operations need `v`. */
function expressionOf(source, flags) {
  try {
    if (!/\[[^\]]*&&/.test(source)) return new RegExp(source, `u${flags}`);
  } catch {}
  return new RegExp(source, `v${flags}`);
}

function compile(input, base, ignoreCase, isSpecial) {
  const [hasRegExpGroups, all] = webJson("url.pattern", { input, base, isSpecial });
  const components = all.map(([pattern, source, names], at) => {
    try {
      return { pattern, names, expression: expressionOf(source, ignoreCase && at >= PATHNAME ? "i" : "") };
    } catch (error) {
      throw new TypeError(`Invalid URL pattern: ${COMPONENTS[at]}: ${/** @type {Error} */ (error).message}`);
    }
  });
  // How the path is parsed depends on the protocol's regular expression, which the node does not run.
  if (isSpecial && !SPECIAL_SCHEMES.some((scheme) => components[0].expression.test(scheme)))
    return compile(input, base, ignoreCase, false);
  return { hasRegExpGroups, components };
}

/** Caches the last parsed URL, because a router matches one URL against many patterns. */
let last = {};

/** Returns the components of the input, or null if it is invalid. */
function componentsOf(input, base) {
  if (typeof input !== "string") {
    if (base !== undefined) throw new TypeError("a base URL can only follow a string");
    return webJson("url.patternInput", input);
  }
  if (input !== last.input || base !== last.base) {
    const url = URL.parse(input, base);
    const values = url && [url.protocol.slice(0, -1), url.username, url.password, url.hostname, url.port];
    last = { input, base, values: url && [...values, url.pathname, url.search.slice(1), url.hash.slice(1)] };
  }
  return last.values;
}

export class URLPattern {
  #compiled;

  static {
    COMPONENTS.forEach((name, at) => {
      Object.defineProperty(URLPattern.prototype, name, {
        get() {
          return this.#compiled.components[at].pattern;
        },
        enumerable: true,
        configurable: true,
      });
    });
  }

  constructor(input, base, options) {
    const hasBase = options !== undefined || typeof base === "string" || base instanceof URL;
    const { ignoreCase } = (hasBase ? options : base) ?? {};
    this.#compiled = compile(inputOf(input), hasBase ? wellFormed(base) : undefined, ignoreCase, true);
  }

  get hasRegExpGroups() {
    return this.#compiled.hasRegExpGroups;
  }

  test(input, base) {
    const values = componentsOf(inputOf(input), base === undefined ? base : wellFormed(base));
    return !!values && this.#compiled.components.every(({ expression }, at) => expression.test(values[at]));
  }

  exec(input, base) {
    const inputs = base === undefined ? [inputOf(input)] : [inputOf(input), wellFormed(base)];
    const values = componentsOf(inputs[0], inputs[1]);
    const result = { inputs };
    for (const [at, { expression, names }] of this.#compiled.components.entries()) {
      const match = values && expression.exec(values[at]);
      if (!match) return null;
      const groups = Object.fromEntries(names.map((name, index) => [name, match[index + 1]]));
      result[COMPONENTS[at]] = { input: values[at], groups };
    }
    return result;
  }
}

tag(URLPattern);
