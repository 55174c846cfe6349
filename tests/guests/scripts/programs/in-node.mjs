// Prints each call of the bundled programs with its result in Node.
const { default: call, programs } = await import("./function.bundle.js");
const cases = [];
for (const [program, { inputs }] of Object.entries(programs)) {
  for (const input of typeof inputs === "function" ? await inputs() : inputs) {
    const request = JSON.stringify({ program, input });
    cases.push({ program, request, expected: JSON.stringify(await call(JSON.parse(request))) });
  }
}
console.log(JSON.stringify(cases));
