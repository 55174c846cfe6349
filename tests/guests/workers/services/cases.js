// Runs the case, or the group of cases, that a request names.

export function equal(actual, expected) {
  const [left, right] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (left !== right) throw new Error(`${left?.slice(0, 300)} is not ${right?.slice(0, 300)}`);
}

export async function fails(call, words) {
  try {
    await call();
  } catch (error) {
    if (error.message.includes(words)) return;
    throw error;
  }
  throw new Error(`expected an error with "${words}"`);
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export const serve = (cases) => ({
  async fetch(request, env) {
    let [group, input, seed] = await request.json();
    const below = (end) => Math.floor(((seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0) / 2 ** 32) * end);
    let result;
    for (const run of cases[group].call ? [cases[group]] : Object.values(cases[group])) {
      try {
        result = await run(input, { env, below });
      } catch (error) {
        return new Response(`${run.name}: ${error}\n${error.stack}`, { status: 500 });
      }
    }
    return Response.json(result ?? null);
  },
});
