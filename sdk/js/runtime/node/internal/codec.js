// For the bundler's streams of `node:zlib`.
export { Codec } from "../../compression.js";
