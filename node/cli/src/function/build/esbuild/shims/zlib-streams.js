// The streams of `node:zlib` for gzip and deflate.
import { Codec } from "node:internal/codec";
import { Transform } from "node:stream";

class Zlib extends Transform {
  #format;
  #level;
  #codec;
  /** @type {(() => void) | undefined} Continues a chunk whose output has filled the buffer. */
  #resume;

  /** Without a format, it is taken from the data. @param {string | undefined} format @param {number | undefined} level */
  constructor(format, level) {
    super();
    this.#format = format;
    this.#level = level;
  }

  /** @param {Uint8Array} input @param {boolean} isLast */
  *#output(input, isLast) {
    if (input.length === 0 && !isLast) return;
    this.#format ??= input[0] === 0x1f ? "gzip" : "deflate";
    const hasNextMember = () => this.#codec.hasEnded && this.#format === "gzip" && input[0] === 0x1f;
    do {
      if (!this.#codec || hasNextMember()) this.#codec = new Codec(this.#format, this.#level);
      input = yield* this.#codec.process(input, isLast);
    } while (hasNextMember());
  }

  /** A chunk's output can be 1,000 times larger, so this waits for the reader. @param {Iterator<Uint8Array>} output @param {Function} done */
  #drain(output, done) {
    while (!this.destroyed) {
      let step;
      try {
        step = output.next();
      } catch (error) {
        return done(
          Object.assign(new Error(error.message), {
            code: error.message.endsWith("truncated") ? "Z_BUF_ERROR" : "Z_DATA_ERROR",
          }),
        );
      }
      if (step.done) return done();
      if (!this.push(step.value)) return void (this.#resume = () => this.#drain(output, done));
    }
  }

  /** @param {number} size */
  _read(size) {
    const resume = this.#resume;
    this.#resume = undefined;
    resume?.();
    super._read(size);
  }

  /** @param {Uint8Array} chunk @param {unknown} _ @param {Function} done */
  _transform(chunk, _, done) {
    this.#drain(this.#output(chunk, false), done);
  }

  /** @param {Function} done */
  _flush(done) {
    this.#drain(this.#output(new Uint8Array(), true), done);
  }

  /** @param {Error | null} error @param {Function} done */
  _destroy(error, done) {
    this.#codec?.close();
    done(error);
  }

  /** It waits for earlier writes, but the compressor may still hold their end. @param {any[]} args */
  flush(...args) {
    const done = args.find((argument) => typeof argument === "function");
    if (this.writable) this.write("", done);
    else done?.();
  }

  /** @param {() => void} [done] */
  close(done) {
    this.destroy();
    if (done) queueMicrotask(done);
  }
}

const FORMATS = {
  Gzip: "gzip",
  Deflate: "deflate",
  DeflateRaw: "deflate-raw",
  Gunzip: "gzip",
  Inflate: "deflate",
  InflateRaw: "deflate-raw",
  Unzip: undefined,
};

export const streams = {};
for (const [name, format] of Object.entries(FORMATS)) {
  streams[name] = class extends Zlib {
    /** @param {{ level?: number }} [options] */
    constructor(options) {
      const level = options?.level >= 0 ? options.level : 6;
      super(format, /^(Gzip|Deflate)/.test(name) ? level : undefined);
    }
  };
  streams[`create${name}`] = (options) => new streams[name](options);
}
