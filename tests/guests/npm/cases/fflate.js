// fflate: gzip, checked by `DecompressionStream`
import { gzipSync, strToU8 } from "fflate";

export default {
  fetch() {
    const packed = gzipSync(strToU8("Hello, wörld! ".repeat(20)));
    return new Response(new Response(packed).body.pipeThrough(new DecompressionStream("gzip")));
  },
};
