// Generates programs whose closures capture variables in loops and `try` blocks, which they leave in every way.
// `node closures.mjs SEED COUNT` prints each program with its result in Node.
let state = Number(BigInt(process.argv[2]) % 2147483646n) + 1;
const below = (limit) => (state = (state * 48271) % 2147483647) % limit;
const pick = (items) => items[below(items.length)];
let names = 0;

function block(context) {
  const name = `v${names++}`;
  const inner = { ...context, depth: context.depth + 1, variables: [...context.variables, name] };
  const statements = Array.from({ length: 1 + below(2) }, () => statement(inner));
  return `{ ${pick(["let", "const"])} ${name} = n++; seen.push(() => [${inner.variables}]); ${statements.join(" ")} }`;
}

function jump({ labels }) {
  const jumps = ["throw n", "throw n", "return", "yield"];
  if (labels.length > 0) jumps.push("continue", "break", `continue ${pick(labels)}`, `break ${pick(labels)}`);
  return `if (n % ${1 + below(3)} === 0) ${pick(jumps)};`;
}

function statement(context) {
  if (context.depth > 4) return jump(context);
  const name = `v${names++}`;
  const declared = { ...context, variables: [...context.variables, name] };
  const loop = (head) => `${name}: ${head} ${block({ ...declared, labels: [...context.labels, name] })}`;
  return pick([
    () => loop(`for (let ${name} = 0; ${name} < 2; ${name}++)`),
    () => loop(`for (let ${name} = 0; ${name}++ < 2; )`),
    () => loop(`for (let ${name} = 0; ; ${name}++) if (${name} > 1) break; else`),
    () => loop(`for (let ${name} = 0; ${name} < 2; seen.push(() => ${name}), ${name}++)`),
    () => loop(`for (const ${name} of [1, 2])`),
    () => loop(`for (const ${name} in { a: 1, b: 2 })`),
    () => `{ let ${name} = 0; ${loop(`while (${name}++ < 2)`)} }`,
    () => `{ let ${name} = 0; ${loop("do")} while (${name}++ < 1); }`,
    () => `switch (n % 2) { default: let ${name} = n; ${block(declared)} }`,
    () => `try ${block(context)} catch (${name}) ${block(declared)}`,
    () => `try ${block(context)} catch {}`,
    () => `try ${block(context)} finally { ${jump(context)} }`,
    () => `try ${block(context)} catch (${name}) ${block(declared)} finally ${block(context)}`,
    () => jump(context),
  ])();
}

const cases = Array.from({ length: Number(process.argv[3]) }, () => {
  const source = `() => {
    const seen = [];
    let n = 0;
    function* run() ${block({ depth: 1, variables: [], labels: [] })}
    try { Array.from(run()); } catch (error) { seen.push(() => error); }
    return seen.map((read) => read()).join(" ");
  }`;
  return [source, new Function(`return (${source})()`)()];
});
console.log(JSON.stringify(cases));
