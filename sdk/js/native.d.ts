// What the engine provides to runtime/. Only `tsc` reads this file: see scripts/lint-js.

declare module "orama:native" {
  /** scripts/lint-js generates this type from engine/host_functions.h. */
  export const host: HostFunctions;

  /** Implemented in engine/system.c. */
  export const system: {
    /** Decodes UTF-8. Invalid bytes become U+FFFD, or with `strictly` make the result undefined. */
    decode(bytes: Uint8Array): string;
    decode(bytes: Uint8Array, strictly: boolean): string | undefined;
    encode(text: string): Uint8Array<ArrayBuffer>;
    /** The offset of the first match at or after `from`, or -1. */
    indexOf(bytes: Uint8Array, pattern: string, from: number): number;
    /** Whether the invocation's input is a streamed request body. */
    isInputStreamed(): boolean;
    /** The next chunk of that body. Null at the end, and undefined if nothing has arrived. Throws if it has failed. */
    readInput(capacity: number): Uint8Array<ArrayBuffer> | null | undefined;
    write(descriptor: number, data: string | Uint8Array): void;
    exit(code: number): never;
    /** The monotonic clock, in milliseconds. */
    now(): number;
    sleep(milliseconds: number): void;
    /** Fills the array with random bytes. */
    fill(bytes: Uint8Array): void;
    random(): number;
    runJobs(): void;
    /** Like `Object.fromEntries` of the pairs of names and values. */
    toObject(names: string[], values: unknown[]): Record<string, unknown>;
    /** Whether the top level is running for the snapshot, and not in an instance. */
    atTopLevel(): boolean;
    /** From engine/async_context.c: the stores of `AsyncLocalStorage`. */
    context(): Map<object, unknown> | undefined;
    setContext(context: Map<object, unknown> | undefined): void;
    /** From engine/http.c. Undefined if the head is an object, or has to be parsed as JSON. */
    requestLine(head: Uint8Array | object): { method: string; url: string } | undefined;
    /** Returns an HTTP token in lower case, and undefined for any other text. */
    lowerToken(text: string): string | undefined;
    isHeaderValue(text: string): boolean;
    /** The content type, if the headers are a plain object that has a valid one and nothing else. */
    onlyContentType(headers: unknown): string | undefined;
    /** From engine/json.c. Whether it is an ordinary object whose prototype is `Object.prototype`. */
    isPlainObject(value: unknown): boolean;
    /** A faster `JSON.stringify(value) ?? ""`. `fallback` serializes each part that is not plain JSON. */
    stringify(value: unknown, fallback: (part: unknown) => string | undefined): string;
    /** From engine/sql_results.c. Parses the JSON that an SQL host function has returned. */
    parseEnvelope(bytes: Uint8Array, toBytes?: (value: { blob: string }) => Uint8Array): ReturnType<typeof JSON.parse>;
    /** Whether this JSON may have an integer beyond 2^53. */
    hasLongInteger(bytes: Uint8Array): boolean;
    /** Replaces each row with `toObject(names, row)`. */
    toObjects(names: string[], rows: unknown[]): void;
    /** A faster `Array.from(bytes)`. */
    toNumbers(bytes: Uint8Array): number[];
    /** From engine/operations.c. Null at the end, and undefined if no frame has arrived. */
    readFrame(descriptor: number): { kind: number; data: Uint8Array<ArrayBuffer> } | null | undefined;
    /** Writes to an operation's input. Returns how many bytes it had room for, or -1 if it takes no more. */
    send(descriptor: number, bytes: Uint8Array): number;
    /** Ends an operation's input. */
    shutdown(descriptor: number): void;
    /** Waits until a descriptor is readable, a negated one is writable, or the time is up. Returns the ready ones. */
    poll(descriptors: number[], milliseconds: number): number[];
    close(descriptor: number): void;
    /** Returns the promise's value, or `pending` if it has not settled. Throws if it is rejected. */
    resultOf<T, Pending>(promise: Promise<T>, pending: Pending): T | Pending;
  };

  /** A prepared statement. It is finalized when it becomes garbage. */
  export interface Statement {
    /** The SQL after this statement, without leading white space. */
    readonly rest: string;
    readonly parameters: number;
    readonly writes: boolean;
  }
  export type SqlValue = string | number | ArrayBuffer | null;

  /** Implemented in engine/sqlite/. Only the extended engine has this export. */
  export const sqlite: {
    /** Opens the object's database, unless it is open. `run` and `prepare` need that. */
    open(): void;
    /** Closes the database, if it is open. Its statements must not be used again. */
    close(): void;
    /** Runs SQL without a script's restrictions. Returns the first column of the last row, as a count. */
    run(sql: string): number;
    inTransaction(): boolean;
    /** Whether an error has shown that the database's pages cannot be trusted. */
    isDamaged(): boolean;
    /** Explains a status with which the host rejects a write. */
    rejection(status: number): string;
    /** Prepares the first statement of a script's SQL. */
    prepare(sql: string): Statement;
    /** Sets the parameters of a statement that is not running, and zeroes its counters. */
    bind(statement: Statement, values: (string | number | Uint8Array | null | undefined)[]): void;
    /** Runs the statement up to its next row. Returns false at its end. */
    step(statement: Statement): boolean;
    /** Stops the statement, and frees its parameters. */
    reset(statement: Statement): void;
    row(statement: Statement): SqlValue[];
    columnNames(statement: Statement): string[];
    rowsRead(statement: Statement): number;
    rowsWritten(statement: Statement): number;
  };
}

/** The function's entry file. */
declare module "script";

/** Added to each function by src/module.rs. */
declare module "*/source-map.js" {
  const sourceMap: { sources: string[]; mappings: string } | null;
  export default sourceMap;
}

/** Built into QuickJS. */
declare function queueMicrotask(callback: () => void): void;
declare class DOMException extends Error {
  constructor(message?: string, name?: string);
}

// Installed by runtime/globals.js, and used without an import by some files of the runtime and by orama.d.ts.
declare const Blob: typeof import("./runtime/blob.js").Blob;
declare const FormData: typeof import("./runtime/form-data.js").FormData;
declare const Headers: typeof import("./runtime/headers.js").Headers;
declare const Request: typeof import("./runtime/request.js").Request;
declare const Response: typeof import("./runtime/response.js").Response;
declare const URL: typeof import("./runtime/url.js").URL;
declare const URLSearchParams: typeof import("./runtime/search-params.js").URLSearchParams;
type AbortSignal = import("./runtime/events.js").AbortSignal;
type Blob = InstanceType<typeof Blob>;
type ReadableStream = import("./runtime/streams/readable.js").ReadableStream;
type Request = Omit<InstanceType<typeof Request>, "client">;
type RequestInit = object;
type Response = InstanceType<typeof Response>;
type BufferSource = ArrayBuffer | ArrayBufferView;

/** Fails to compile unless runtime/orama.js implements everything that orama.d.ts declares. */
type Implements<Declared, Implementation extends Declared> = Implementation;
type Sdk = Implements<Omit<typeof import("orama"), "DurableObject">, typeof import("./runtime/orama.js")>;

/** Fails to compile unless a class of the runtime has every member that orama.d.ts declares for it. */
type HasMembers<Implementation, Declared extends keyof Implementation> = Declared;
type ObjectContext = import("./runtime/bindings/durable-objects/context.js").DurableObjectState;
type ObjectStorage = ObjectContext["storage"];
type ObjectApi = [
  HasMembers<typeof import("./runtime/orama.js"), "DurableObject">,
  HasMembers<
    ReturnType<typeof import("./runtime/bindings/durable-objects/namespace.js").durableObjects>,
    keyof import("orama").DurableObjectNamespace
  >,
  HasMembers<ObjectContext, keyof import("orama").DurableObjectState>,
  HasMembers<ObjectContext["id"], keyof import("orama").DurableObjectId>,
  HasMembers<ObjectStorage, keyof import("orama").DurableObjectStorage>,
  HasMembers<ObjectStorage["kv"], keyof import("orama").DurableObjectStorage["kv"]>,
  HasMembers<ObjectStorage["sql"], keyof import("orama").DurableObjectStorage["sql"]>,
  HasMembers<ReturnType<ObjectStorage["sql"]["exec"]>, keyof import("orama").SqlCursor>,
];
