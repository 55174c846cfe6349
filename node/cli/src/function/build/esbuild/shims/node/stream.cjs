// Node's streams, from readable-stream. unenv's streams are empty classes, because workerd has its own.
const Stream = require("./lib/stream.js");

// readable-stream leaves out the adapters for web streams.
Stream.Readable.fromWeb = (stream, options) => Stream.Readable.from(stream, { objectMode: false, ...options });
Stream.Readable.toWeb = (stream) => /** @type {any} */ (ReadableStream).from(stream);
/** @param {any} stream */
Stream.Writable.toWeb = (stream) =>
  new WritableStream({
    start: (controller) => void stream.on("error", (error) => controller.error(error)),
    write: (chunk) =>
      new Promise((resolve, reject) => stream.write(chunk, (error) => (error ? reject(error) : resolve()))),
    close: () => Stream.promises.finished(stream.end(), { readable: false }),
    abort: (reason) => void stream.destroy(reason),
  });
/** @param {WritableStream} stream @param {object} [options] */
Stream.Writable.fromWeb = (stream, options) => {
  const writer = stream.getWriter();
  return new Stream.Writable({
    ...options,
    write: (chunk, _, done) => void writer.write(chunk).then(() => done(), done),
    final: (done) => void writer.close().then(() => done(), done),
    destroy: (error, done) => void writer.abort(error).then(() => done(error), done),
  });
};
Stream.Duplex.toWeb = (stream) => ({
  readable: Stream.Readable.toWeb(stream),
  writable: Stream.Writable.toWeb(stream),
});
Stream.Duplex.fromWeb = ({ readable, writable }, options) =>
  Stream.Duplex.from({
    readable: Stream.Readable.fromWeb(readable, options),
    writable: Stream.Writable.fromWeb(writable, options),
  });

module.exports = Stream;
