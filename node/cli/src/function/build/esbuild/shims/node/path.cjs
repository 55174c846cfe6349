// `node:path` for POSIX. unenv's also takes a backslash for a separator, with which a file name can leave its folder.
const { default: windowsLike } = require("unenv/node/path");

/** Node throws for a missing path, but scripts here have always got a result. @param {unknown} path */
const textOf = (path) => (path ? String(path) : "");
const isAbsolute = (/** @type {string} */ path) => textOf(path).startsWith("/");

/** The names of a path, without `.` and with `..` applied. @param {string} path */
function namesOf(path) {
  const names = [];
  for (const name of textOf(path).split("/")) {
    if (name === ".." && names.length > 0 && names.at(-1) !== "..") names.pop();
    else if (name === ".." ? !isAbsolute(path) : name !== "" && name !== ".") names.push(name);
  }
  return names;
}

/** @param {string} path */
function normalize(path) {
  const joined = (isAbsolute(path) ? "/" : "") + namesOf(path).join("/") || ".";
  return textOf(path).endsWith("/") && joined !== "/" ? `${joined}/` : joined;
}

/** The working directory is the root. @param {string[]} paths */
function resolve(...paths) {
  const fromRoot = paths.slice(Math.max(paths.findLastIndex(isAbsolute), 0));
  return `/${namesOf(`/${fromRoot.map(textOf).join("/")}`).join("/")}`;
}

/** @param {string} from @param {string} to */
function relative(from, to) {
  const [source, target] = [from, to].map((path) => namesOf(resolve(path)));
  let shared = 0;
  while (shared < source.length && source[shared] === target[shared]) shared++;
  return [...source.slice(shared).fill(".."), ...target.slice(shared)].join("/");
}

/** @param {string} path */
function parse(path) {
  const root = isAbsolute(path) ? "/" : "";
  const names = textOf(path).split("/");
  while (names.at(-1) === "") names.pop();
  const base = names.pop() ?? "";
  const dot = base.lastIndexOf(".");
  const ext = dot > 0 && base !== ".." ? base.slice(dot) : "";
  return { root, dir: names.join("/") || root, base, ext, name: base.slice(0, base.length - ext.length) };
}

/** @param {string} path */
function dirname(path) {
  const { dir, base } = parse(path);
  return dir === "/" && base && path.startsWith("//") ? "//" : dir || ".";
}

/** @param {string} path @param {string} [suffix] */
function basename(path, suffix) {
  const { base } = parse(path);
  const hasSuffix =
    suffix && typeof suffix === "string" && base.endsWith(suffix) && (base !== suffix || path === suffix);
  return hasSuffix ? base.slice(0, -suffix.length) : base;
}

/** @param {Partial<ReturnType<typeof parse>>} parts */
function format({ root, dir, base, name, ext }) {
  const file = base || textOf(name) + textOf(ext).replace(/^[^.]/, ".$&");
  return dir && dir !== root ? `${dir}/${file}` : textOf(root) + file;
}

const posix = {
  ...windowsLike,
  ...{ basename, dirname, format, isAbsolute, normalize, parse, relative, resolve },
  extname: (/** @type {string} */ path) => parse(path).ext,
  join: (/** @type {string[]} */ ...paths) => normalize(paths.filter(Boolean).join("/")),
  toNamespacedPath: (/** @type {string} */ path) => path,
};
module.exports = posix.posix = windowsLike.posix = posix;
