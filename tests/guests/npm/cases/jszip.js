// jszip: write and read an archive
import JSZip from "jszip";

export default {
  async fetch() {
    const zip = new JSZip().file("Hello.txt", "Hello Wörld\n".repeat(9), { date: new Date("2026-01-01") });
    const archive = await zip.generateAsync({ type: "base64", compression: "DEFLATE" });
    const loaded = await JSZip.loadAsync(archive, { base64: true });
    return Response.json([archive, await loaded.file("Hello.txt").async("string")]);
  },
};
