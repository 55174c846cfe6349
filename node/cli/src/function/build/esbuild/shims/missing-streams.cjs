// Node's streams without readable-stream. Many packages extend or construct these classes, and never pass data.
const EventEmitter = require("node:events");

function fail() {
  throw new Error("Node's streams need a package: run `npm install --save-dev readable-stream@4`, and deploy again");
}

function Stream() {
  EventEmitter.call(this);
}
Object.setPrototypeOf(Stream.prototype, EventEmitter.prototype);
for (const name of ["pipe", "push", "read", "write", "end", Symbol.asyncIterator]) Stream.prototype[name] = fail;
for (const name of ["from", "fromWeb", "toWeb", "pipeline", "finished"]) Reflect.set(Stream, name, fail);
for (const name of ["Stream", "Readable", "Writable", "Duplex", "Transform", "PassThrough", "promises"])
  Reflect.set(Stream, name, Stream);

module.exports = Stream;
