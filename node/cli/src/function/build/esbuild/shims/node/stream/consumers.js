// `node:stream/consumers`, which neither unenv nor readable-stream implements.
export const blob = async (stream) => new Blob(await Array.fromAsync(stream));
export const arrayBuffer = async (stream) => (await blob(stream)).arrayBuffer();
export const buffer = async (stream) => Buffer.from(await arrayBuffer(stream));
export const text = async (stream) => (await blob(stream)).text();
export const json = async (stream) => JSON.parse(await text(stream));

export default { arrayBuffer, blob, buffer, json, text };
