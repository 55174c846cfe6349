// Recurses in the way that its input names, to the given depth. Returns the result, or the name of the error.
const times = (depth, wrap, innermost) => {
  for (let n = 0; n < depth; n++) innermost = wrap(innermost);
  return innermost;
};
const evaluate = (code) => new Function(code)() ?? 0;
const proxies = (depth, innermost = {}) => times(depth, (inner) => new Proxy(inner, {}), innermost);

const ways = {
  plain: (depth) => (depth ? ways.plain(depth - 1) + 1 : 0),
  async: async (depth) => (depth ? (await ways.async(depth - 1)) + 1 : 0),
  callback: (depth) => (depth ? [depth - 1].map(ways.callback)[0] + 1 : 0),
  generator(depth) {
    function* count(left) {
      return left ? (yield* count(left - 1)) + 1 : 0;
    }
    return count(depth).next().value;
  },
  async asyncGenerator(depth) {
    async function* count(left) {
      return left ? (yield* count(left - 1)) + 1 : 0;
    }
    return (await count(depth).next()).value;
  },
  coercion: (depth) => (depth ? +{ valueOf: () => ways.coercion(depth - 1) } + 1 : 0),
  conversion: (depth) => 0 + times(depth, (inner) => ({ inner, valueOf: innerValue }), 0),
  join: (depth) => String(times(depth, (inner) => [inner], 0)),
  bound: (depth) => times(depth, (inner) => Object.defineProperty(inner.bind(), "name", { value: "" }), Number)(),
  // The deepest recursion of each kind on one stack.
  mixed: (depth) =>
    0 + times(200, (inner) => ({ inner, valueOf: innerValue }), { valueOf: () => ways.parse(depth).length }),
  parse: (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth)),
  stringify: (depth) => JSON.stringify(times(depth, (inner) => [inner], 0)),
  flat: (depth) => times(depth, (inner) => [inner], 0).flat(Infinity),
  regexp: (depth) => new RegExp("(?:".repeat(depth) + ")".repeat(depth)),
  regexpClass: (depth) => new RegExp("[".repeat(depth) + "]".repeat(depth), "v"),
  parentheses: (depth) => evaluate(`${"(".repeat(depth)}0${")".repeat(depth)}`),
  unary: (depth) => evaluate(`${"!".repeat(depth)}0`),
  assignment: (depth) => evaluate(`let a; ${"a=".repeat(depth)}0`),
  blocks: (depth) => evaluate("{".repeat(depth) + "}".repeat(depth)),
  functions: (depth) => evaluate(`${"()=>".repeat(depth)}0`),
  construction: (depth) => evaluate(`${"new ".repeat(depth)}Object`),
  proxyGet: (depth) => proxies(depth).x,
  proxyPrototype: (depth) => Object.getPrototypeOf(proxies(depth)),
  proxyKeys: (depth) => Object.keys(proxies(depth)),
  proxyIsArray: (depth) => Array.isArray(proxies(depth)),
  iterators: (depth) => times(depth, (inner) => inner.drop(0), [1].values()).next(),
  // Freeing a long chain must not recurse.
  free(depth) {
    times(depth, (inner) => ({ inner }), 0);
    times(depth, (inner) => () => inner, 0);
    times(depth, (inner) => new Map([[0, inner]]), 0);
    return depth;
  },
};

/** @this {{ inner: unknown }} */
function innerValue() {
  return 0 + this.inner;
}

const atTopLevel = ways.plain(2000);

export default async function recurse({ way, depth }) {
  if (!way) return { ways: Object.keys(ways), atTopLevel };
  try {
    return await ways[way](depth);
  } catch (error) {
    return error.name;
  }
}
