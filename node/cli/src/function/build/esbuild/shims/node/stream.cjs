// Node's streams, from readable-stream. unenv's streams are empty classes, because workerd has its own.
const Stream = require("./lib/stream.js");

// readable-stream leaves out the adapters for web streams.
Stream.Readable.fromWeb = (stream, options) => Stream.Readable.from(stream, { objectMode: false, ...options });
Stream.Readable.toWeb = (stream) => ReadableStream.from(stream);

module.exports = Stream;
