// What the files of this folder get from Node.js or the bundle. Only `tsc` reads this file: see scripts/lint-js.
// biome-ignore-all lint/suspicious/noExplicitAny: the shims replace the members of these objects.
declare module "*";
declare var Buffer: any;
type Buffer = any;
declare var process: any;
declare var global: any;
declare var setImmediate: any;
declare var clearImmediate: any;
declare const ORAMA_OWN_NODE_ENV: boolean;
