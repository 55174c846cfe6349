// The values that the plugin passes to test files. Only `tsc` reads this file: see scripts/lint-js.
import "vitest";

declare module "vitest" {
  interface ProvidedContext {
    oramaSettings: import("./plugin.js").Settings;
    oramaNode: import("./global-setup.js").TestNode;
  }
}
