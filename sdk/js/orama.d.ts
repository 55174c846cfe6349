/**
 * What a function on Orama can do besides the web's interfaces. All of it belongs to a call: at the top level of a
 * file, which runs once when the function is deployed, it throws.
 */
declare module "orama" {
  /** What a script exports by default. It may also be a function from JSON to JSON. */
  export interface Handlers<Data = any> {
    /** Answers a request over HTTP. The call of another function is a POST to `/`. */
    fetch?(request: IncomingRequest, env: Env, context: Context): Response | Promise<Response>;
    /** Handles a message on a topic, or the time of a schedule. After an exception it is tried again. */
    message?(event: Event<Data>, env: Env, context: Context): unknown;
    /** With `ws_persistent: true`: a client connects. An exception or `socket.close()` refuses it. */
    open?(socket: Socket): unknown;
    /** The client has sent a frame, which is a string if it is UTF-8. What this returns is sent to it. */
    frame?(socket: Socket, data: string | Uint8Array): unknown;
    /** With `ws_persistent: true`: the client is gone. */
    close?(socket: Socket, reason: "client_disconnect" | "server_shutdown" | "idle_timeout" | "handler_closed"): unknown;
  }

  /** The path of its URL is what follows the function's name. It lacks the credential that the platform has checked. */
  export interface IncomingRequest extends Request {
    /** The address that it came from, which may be a proxy's. */
    readonly client?: string;
  }

  /** The values of `env` in function.yaml, and for other names the secrets of the namespace. */
  export type Env = Readonly<Record<string, string | undefined>>;

  export interface Context {
    /** The same as the function `waitUntil`. */
    waitUntil(promise: Promise<unknown>): void;
    /** Does nothing. It is there for programs that were written for Workers. */
    passThroughOnException(): void;
  }

  export interface Event<Data = any> {
    /** It is the same when the event is handled again. */
    id: string;
    /** Absent for a schedule. */
    topic?: string;
    /** The message: JSON is parsed, another text is a string, and anything else a Uint8Array. */
    data: Data;
    namespace: string;
    /** 1 for a message from outside, and more for those of functions that events have started. */
    depth?: number;
    /** When it was published or due, in seconds since 1970. */
    timestamp: number;
  }

  /** The client of a WebSocket. */
  export interface Socket {
    readonly id: string;
    /** The subprotocol that the client and `ws_protocols` have in common, or "". */
    readonly protocol: string;
    send(data: Payload): Promise<void>;
    /** With `ws_persistent: true`: ends the connection when the handler has ended. */
    close(): void;
  }

  /** A string or bytes are sent as they are, and anything else as JSON. */
  export type Payload = unknown;

  export interface Lifetime {
    /** The seconds until it ends. */
    ttl?: number;
  }

  /** What the functions of this module throw. */
  export class OramaError extends Error {
    /** For the database, such as "CONSTRAINT_VIOLATION". */
    code?: string;
    /** The statement of a transaction that has failed, counted from 0. */
    index?: number;
  }

  /** Throws a failure that the caller is told, with a status from 400 to 599. The call is not tried again. */
  export function fail(status: number, message: string): never;

  /** A value of `env` in function.yaml. */
  export function env(name: string): string | undefined;
  /** A secret of the namespace, as `orama function secrets set` has stored it. */
  export function secret(name: string): string | undefined;
  /** The id that is also in `X-Request-ID` and in the log. */
  export function requestId(): string;
  /** Who calls. */
  export function caller(): {
    /** The subject of the token, or the namespace for an API key. */
    wallet?: string;
    /** The subject of the token. */
    subject?: string;
    /** A claim of the token. */
    claim(name: string): string | undefined;
  };
  /** Keeps the call, and its answer, from ending before a promise has settled. */
  export function waitUntil(promise: Promise<unknown>): void;

  /** Booleans are stored as 1 and 0, bytes as a BLOB, a Date as SQLite writes times, and other objects as JSON. */
  export type Argument = string | number | bigint | boolean | null | object;
  /** A BLOB is read as base64. */
  export type Row = Record<string, any>;

  export interface Statement {
    sql: string;
    args?: Argument[];
  }

  /** A text with `?` for each argument, a template with `${…}`, or a statement. */
  export type Sql = string | TemplateStringsArray | Statement;

  export interface Result {
    rowsAffected: number;
    lastInsertId: number;
    /** The rows of `RETURNING`, or of a query within a transaction. */
    rows: Row[];
    /** Set when the rows did not fit into the function's memory. The change is made all the same. */
    rowsCut?: true;
  }

  /** Makes a statement: `sql("… WHERE id = ?", id)`, or as the tag of a template, whose values become arguments. */
  export function sql(text: string | TemplateStringsArray, ...args: Argument[]): Statement;

  /** The SQL database of the namespace. */
  export const db: {
    /** The rows of a query. */
    query<T = Row>(sql: Sql, ...args: Argument[]): Promise<T[]>;
    /** The first row of a query. */
    first<T = Row>(sql: Sql, ...args: Argument[]): Promise<T | undefined>;
    /** Makes a change. */
    exec(sql: Sql, ...args: Argument[]): Promise<Result>;
    /** Carries out all statements, or none. */
    transaction(...statements: (Statement | Statement[] | string)[]): Promise<Result[]>;
    /** The rows of several queries that see one moment. */
    snapshot(...statements: (Statement | Statement[] | string)[]): Promise<Row[][]>;
    /** A transaction and a message, both or neither. In the message, `{{seq}}` becomes a number that counts up. */
    execAndPublish(topic: string, message: Payload, ...statements: (Statement | Statement[] | string)[]): Promise<{ results: Result[]; seq: number }>;
  };

  /** The cache that all functions of the namespace share. */
  export const cache: {
    /** A value. An empty one counts as none. */
    get(key: string, as?: "text"): Promise<string | undefined>;
    get<T = any>(key: string, as: "json"): Promise<T | undefined>;
    get(key: string, as: "bytes"): Promise<Uint8Array<ArrayBuffer> | undefined>;
    /** Sets a value. Without `ttl` it stays until it is deleted or others need its room. */
    set(key: string, value: Payload, lifetime?: Lifetime): Promise<void>;
    /** Sets a value unless there is one, and tells whether it has. Of several calls at once, one succeeds. */
    setIfAbsent(key: string, value: Payload, lifetime?: Lifetime): Promise<boolean>;
    delete(key: string): Promise<void>;
    /** Adds to a whole number and answers the sum, which nobody else gets. `ttl` counts when this makes the number. */
    add(key: string, by?: number, lifetime?: Lifetime): Promise<number>;
  };

  /** The files of the namespace, by their content ids. */
  export const storage: {
    /** Stores a file and answers its content id. The name is for people. */
    put(name: string, content: string | BufferSource | Blob): Promise<string>;
    /** All of a file, or a part. */
    get(cid: string, part?: { from?: number; length?: number }): Promise<Uint8Array<ArrayBuffer> | undefined>;
    /** A path at which everybody can read a file. Without `type` its name decides; without `ttl` it lasts as long as the file. */
    url(cid: string, options?: Lifetime & { type?: string }): Promise<string>;
    size(cid: string): Promise<number | undefined>;
    delete(cid: string): Promise<void>;
  };

  /** Sends a message to all who listen to a topic, and starts the functions that have a trigger on it. */
  export function publish(topic: string, message: Payload): Promise<void>;
  /** Publishes up to 100 messages. After an error some may have been sent. */
  export function publishBatch(messages: { topic: string; data: Payload }[]): Promise<void>;

  /** Calls another function of the namespace, as the same caller. The input is sent as JSON, unless it is bytes. */
  export function invoke<T = any>(name: string, input?: unknown, as?: "json"): Promise<T>;
  export function invoke(name: string, input: unknown, as: "text"): Promise<string>;
  export function invoke(name: string, input: unknown, as: "bytes"): Promise<Uint8Array<ArrayBuffer>>;
  /** Has another function called soon, and does not wait for it. */
  export function invokeAsync(name: string, input?: unknown): Promise<void>;

  /** Signs a token by which the requests of a user are known. It lives for 15 minutes, or for `ttl`: a day at most. */
  export function issueToken(user: string, options?: Lifetime & { claims?: Record<string, string> }): Promise<string>;
  /** What to store in place of a password. */
  export function hashPassword(password: string): Promise<string>;
  /** Whether a password is the one that a hash was made of. */
  export function checkPassword(password: string, hash: string | undefined): Promise<boolean>;

  export interface Notification {
    title?: string;
    body?: string;
    priority?: "high" | "normal";
    channel?: string;
    sound?: string;
    badge?: number;
    /** For the app. */
    data?: unknown;
    /** Sends it to this device only, which need not be registered. */
    pushToken?: string;
  }

  export interface Delivery {
    deviceId: string;
    provider: string;
    success: boolean;
    reason?: string;
    message?: string;
    /** The device is gone, and is forgotten. */
    unregistered?: boolean;
  }

  /** Notifies a user on all of their devices. Throws when one was not reached; others may have been. */
  export function push(user: string, notification: Notification): Promise<Delivery[]>;

  /** The id of the client whose frame is handled. */
  export function socketClient(): string | undefined;
  /** Sends a frame to a client, on whatever node it is: bytes as a binary frame, and anything else as a text frame. */
  export function send(client: string, data: Payload): Promise<void>;
  /** Sends a frame to all clients that `bridge` has given the topic. */
  export function broadcast(topic: string, data: Payload): Promise<void>;
  /** Has a client get what is published on a topic from now on. */
  export function bridge(client: string, topic: string): Promise<void>;
  /** Ends what `bridge` has begun. */
  export function unbridge(client: string, topic: string): Promise<void>;
  /** Lets all who listen to a topic see something of this client, until it leaves: for a minute, or for `ttl`. */
  export function setState(topic: string, key: string, value?: Payload, lifetime?: Lifetime): Promise<void>;
  /** Ends what `setState` has begun. */
  export function clearState(topic: string, key: string): Promise<void>;
  /** What clients let others see on a topic now. */
  export function states(topic: string): Promise<{ key: string; client: string; value: string | Uint8Array; ttl: number }[]>;
}

/** A file with such an ending is imported as its text. */
declare module "*.html" { const text: string; export default text; }
declare module "*.txt" { const text: string; export default text; }
declare module "*.sql" { const text: string; export default text; }
declare module "*.css" { const text: string; export default text; }
declare module "*.svg" { const text: string; export default text; }
declare module "*.md" { const text: string; export default text; }
