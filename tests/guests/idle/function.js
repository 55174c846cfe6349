// Numbers its frames. For a number, it keeps a block of that size. "noise" keeps 4 MiB that do not compress.
const blocks = [];
let frames = 0;

export default {
  frame(_socket, data) {
    frames++;
    const block = new Uint8Array(data === "noise" ? 4 << 20 : Number(data) || 0);
    for (let at = 0; at < block.length; at += 997) block[at] = frames + at;
    for (let at = 0; data === "noise" && at < block.length; at += 65536)
      crypto.getRandomValues(block.subarray(at, at + 65536));
    blocks[frames % 4] = block;
    return `${frames}: ${data}`;
  },
};
