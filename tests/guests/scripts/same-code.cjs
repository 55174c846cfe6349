// Takes TypeScript files with their type-stripped versions, and prints the files for which esbuild's output differs.
const { transformSync } = require("esbuild");
const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: true, useDefineForClassFields: true } };
const code = (text, loader) =>
  transformSync(text, { loader, tsconfigRaw, minifyWhitespace: true, legalComments: "none" }).code;
// Type stripping leaves empty statements, which a second pass through esbuild removes.
const plain = (text, loader) => transformSync(code(text, loader), { minifyWhitespace: true, minifySyntax: true }).code;
for (const [name, typed, blanked] of JSON.parse(require("node:fs").readFileSync(process.argv[2], "utf8"))) {
  if (plain(typed, "ts") !== plain(blanked, "js")) console.log(name);
}
