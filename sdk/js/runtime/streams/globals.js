// The global classes of the Streams Standard.
export { ReadableByteStreamController, ReadableStreamBYOBRequest } from "./byte-source.js";
export { ByteLengthQueuingStrategy, CountQueuingStrategy } from "./queue.js";
export { ReadableStream, ReadableStreamBYOBReader, ReadableStreamDefaultReader } from "./readable.js";
export { WritableStreamDefaultController } from "./sink.js";
export { ReadableStreamDefaultController } from "./source.js";
export * from "./transform.js";
export { WritableStream, WritableStreamDefaultWriter } from "./writable.js";
