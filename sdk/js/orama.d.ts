/**
 * The Orama SDK: the platform services that a function can use in addition to the Web APIs. Use them inside a handler.
 * They throw in top-level code, which runs once when the function is deployed. An unknown option throws a TypeError.
 */
declare module "orama" {
  /** The default export of a function. It can also be a plain function that takes and returns JSON. */
  export interface Handlers<Data = any, E = Env> {
    /** Handles an HTTP request. An invocation by another function arrives as a POST to `/`. */
    fetch?(request: IncomingRequest, env: E, context: Context): Response | Promise<Response>;
    /** Handles a pub/sub message, and a cron tick if there is no `scheduled`. A failure is retried by `retry.count`. */
    message?(event: Event<Data>, env: E, context: Context): unknown;
    /** Handles a cron tick. If it throws, the tick is retried up to `retry.count` times. */
    scheduled?(controller: ScheduledController, env: E, context: Context): unknown;
    /** Handles a batch of messages from a queue. */
    queue?(batch: MessageBatch<Data>, env: E, context: Context): unknown;
    /** Runs a workflow. It starts from the top after every pause, and finished steps return their stored results. */
    workflow?(input: Data, step: Step, env: E, context: Context): unknown;
    /** With `ws_events` or `ws_persistent`: a client connects. Throw or call `socket.close()` to reject it. */
    open?(socket: Socket): unknown;
    /** Handles a WebSocket frame, which is a string if it is valid UTF-8. The return value is sent to the client. */
    frame?(socket: Socket, data: string | Uint8Array): unknown;
    /** With `ws_events` or `ws_persistent`: the connection has closed. */
    close?(
      socket: Socket,
      reason:
        | "client_disconnect"
        | "server_shutdown"
        | "idle_timeout"
        | "new_version"
        | "rate_limited"
        | "handler_closed"
        | "handler_error",
    ): unknown;
  }

  /** The URL's path is the part after the function name. The credential that the platform verified is removed. */
  export interface IncomingRequest extends Request {
    /** The client's IP address. Behind a proxy that the node does not trust, it is the proxy's address. */
    readonly client?: string;
  }

  /**
   * The variables, secrets and bindings. It has the names that `wrangler types` generates. Add others with
   * `declare module "orama" { interface Env { API_KEY: string } }`, or pass your own type to `Handlers`.
   */
  export interface Env extends Cloudflare.Env, Omit<DefaultBindings, keyof Cloudflare.Env> {}

  export interface DefaultBindings {
    /** The namespace's database, unless a variable or secret has this name. */
    readonly DB: D1Database;
  }

  export interface MessageBatch<Body = any> {
    readonly queue: string;
    readonly messages: readonly QueueMessage<Body>[];
    ackAll(): void;
    retryAll(options?: { delaySeconds?: number }): void;
  }

  /** The first call of `ack` or `retry` decides. Without one, a message is retried only if the handler throws. */
  export interface QueueMessage<Body = any> {
    readonly id: string;
    readonly timestamp: Date;
    readonly body: Body;
    /** 1 for the first delivery. */
    readonly attempts: number;
    ack(): void;
    retry(options?: { delaySeconds?: number }): void;
  }

  export interface Context {
    /** The same as the function `waitUntil`. */
    waitUntil(promise: Promise<unknown>): void;
    /** Does nothing. It exists for compatibility with Cloudflare Workers. */
    passThroughOnException(): void;
    /** The `props` of the service binding that made the call, or else an empty object. */
    readonly props: any;
  }

  export interface ScheduledController {
    /** The trigger's expression. With a time zone, it starts with `CRON_TZ=`. */
    readonly cron: string;
    /** When the tick was due, as Unix time in milliseconds. */
    readonly scheduledTime: number;
    /** If this invocation fails, the tick becomes a dead letter without a retry. */
    noRetry(): void;
  }

  export interface Event<Data = any> {
    /** Stays the same when the event is retried. */
    id: string;
    /** Absent for a cron tick. */
    topic?: string;
    /** The message: parsed if it is JSON, a string if it is other text, and a Uint8Array otherwise. */
    data: Data;
    /** The message exactly as it was published, and empty for a cron tick. It is not enumerable. */
    readonly bytes?: Uint8Array<ArrayBuffer>;
    namespace: string;
    /** The length of the trigger chain: 1 for an external message, more if a triggered function published it. */
    depth?: number;
    /** The end user who published the message. Absent if an API key or a function did. */
    sender?: string;
    /** When the message was published or the cron tick was due, as Unix time in seconds. */
    timestamp: number;
  }

  /** A WebSocket connection. */
  export interface Socket {
    readonly id: string;
    /** The subprotocol negotiated from `ws_protocols`, or "". With `ws_events`, only `open` gets it. */
    readonly protocol: string;
    /** With `ws_events` or `ws_persistent`: the handshake. */
    readonly request: Request | undefined;
    send(data: Payload): Promise<void>;
    /** With `ws_events` or `ws_persistent`: closes the connection after the handler returns. */
    close(): void;
  }

  /**
   * Strings and bytes are sent unchanged. Anything else is serialized as JSON. A value that JSON would lose throws a
   * TypeError: a Map, Set, promise, function, Blob, Response or NaN at any depth, and bytes in an object. A BigInt is
   * written as its digits, and the SDK reads an integer that a number cannot hold as a BigInt.
   */
  export type Payload = unknown;

  export interface Lifetime {
    /** Time to live, in seconds. */
    ttl?: number;
  }

  /** A failed call. An invalid argument may also be a TypeError or RangeError with the `code` "INVALID_ARGUMENT". */
  export class OramaError extends Error {
    /** Such as "UNAVAILABLE", "NOT_FOUND" or "CONSTRAINT_VIOLATION". */
    code?: string;
    /** True if the call may have taken effect, so that repeating it may do the work twice. */
    outcomeUnknown?: boolean;
    /** The zero-based index of the statement that failed in a transaction. */
    index?: number;
  }

  /**
   * Throws an error whose status (400 to 599) and message are returned to the caller, without a retry. For a message,
   * a cron tick or an asynchronous invocation it is an ordinary failure, which is retried up to `retry.count` times.
   */
  export function fail(status: number, message: string): never;

  /** Returns an environment variable from `env` in function.yaml. */
  export function env(name: string): string | undefined;
  /** Returns a secret of the namespace, stored with `orama function secrets set`. Throws if it cannot be read. */
  export function secret(name: string): string | undefined;
  /** Returns the request ID, which also appears in `X-Request-ID` and in the log. */
  export function requestId(): string;
  /** Returns what started the invocation. An asynchronous request without a key of the namespace is `http`. */
  export function trigger(): "http" | "websocket" | "topic" | "cron" | "function" | "workflow" | "queue" | "object";
  /** Returns the identity of the authenticated caller. */
  export function caller(): {
    /** The JWT's subject, or the namespace if the caller used an API key. */
    wallet?: string;
    /** The JWT's subject. */
    subject?: string;
    /** Returns a claim of the JWT. */
    claim(name: string): string | undefined;
  };
  /** Keeps the invocation alive until the promise settles. The response does not wait for it. */
  export function waitUntil(promise: Promise<unknown>): void;

  /** Booleans are stored as 1 and 0, bytes as a BLOB, a Date in SQLite's format, and other objects as JSON. */
  export type Argument = string | number | bigint | boolean | null | object;
  /** A row, by column name. A BLOB is a Uint8Array, and an integer beyond 2^53 a BigInt. */
  export type Row = Record<string, any>;

  export interface Statement {
    sql: string;
    args?: Argument[];
  }

  /** A string with a `?` for each argument, a tagged template, or a `Statement`. */
  export type Sql = string | TemplateStringsArray | Statement;

  export interface Result {
    rowsAffected: number;
    /** Like a column, it is a BigInt if the table's rowids are beyond 2^53. */
    lastInsertId: number;
    /** The rows of `RETURNING`, or of a query within a transaction. With `rowsCut`, reading them throws. */
    rows: Row[];
    /** Set if the rows did not fit into the function's memory. The write is still committed. */
    rowsCut?: true;
  }

  /**
   * Builds a statement: `sql("… WHERE id = ?", id)`, or a tagged template whose values become bound arguments. A result
   * of `sql` in a template is spliced in, with its arguments.
   */
  export function sql(text: string | TemplateStringsArray, ...args: Argument[]): Statement;

  /**
   * Commits statements in the namespace's database together with the current turn of a Durable Object: all of it
   * happens, or none. They run at the commit and return nothing. If one fails, the object is reset to its last commit.
   * Throws outside an object.
   */
  export function commitWith(text: string | TemplateStringsArray, ...args: Argument[]): void;
  export function commitWith(statements: CommitStatement | readonly CommitStatement[]): void;
  /** Sends a message to a queue in the same way. The arguments are those of the binding's `send`. */
  export function commitWith<Body>(
    queue: { send(body: Body): Promise<unknown> },
    body: Body,
    options?: { contentType?: "json" | "text" | "bytes" | "v8"; delaySeconds?: number },
  ): void;
  /** SQL, the result of `sql`, or a prepared statement of D1. */
  export type CommitStatement = string | Statement | { bind(...values: any[]): unknown; run(): Promise<unknown> };

  /** The SQL database of the namespace. */
  export const db: {
    /** Runs a query and returns its rows. */
    query<T = Row>(sql: Sql, ...args: Argument[]): Promise<T[]>;
    /** Runs a query and returns its first row. */
    first<T = Row>(sql: Sql, ...args: Argument[]): Promise<T | undefined>;
    /** Runs a statement that writes. */
    exec(sql: Sql, ...args: Argument[]): Promise<Result>;
    /** Runs the callback in a serializable transaction, which commits when it returns and rolls back if it throws. */
    transaction<T>(callback: (tx: Transaction) => T | Promise<T>, options?: { readOnly?: boolean }): Promise<T>;
    /** Runs the statements atomically. */
    transaction(...statements: (Statement | Statement[] | string)[]): Promise<Result[]>;
    /** Runs several queries on one consistent snapshot, and returns the rows of each. */
    snapshot(...statements: (Statement | Statement[] | string)[]): Promise<Row[][]>;
    /** Commits a transaction and publishes a message: both or neither. `seq` increases with each call. */
    execAndPublish(
      topic: string,
      message: Payload,
      ...statements: (Statement | Statement[] | string)[]
    ): Promise<{ results: Result[]; seq: number }>;
    /** The same for an object, whose field `seq` is set. */
    execAndPublishJson(
      topic: string,
      message: object,
      ...statements: (Statement | Statement[] | string)[]
    ): Promise<{ results: Result[]; seq: number }>;
  };

  /** An open transaction. Its statements see its own changes. */
  export type Transaction = Pick<typeof db, "query" | "first" | "exec">;

  /** The database with the API of Cloudflare D1: `env.DB`. */
  export interface D1Database {
    prepare(query: string): D1PreparedStatement;
    /** Runs the statements atomically. */
    batch<T = Row>(statements: D1PreparedStatement[]): Promise<D1Result<T>[]>;
    /** Runs one statement per line, atomically and without arguments. */
    exec(query: string): Promise<{ count: number; duration: number }>;
    /** Every read sees all acknowledged writes, so the argument has no effect and there are no bookmarks. */
    withSession(constraintOrBookmark?: string): D1DatabaseSession;
  }

  export interface D1DatabaseSession extends Pick<D1Database, "prepare" | "batch"> {
    getBookmark(): string | null;
  }

  /** Every method runs any statement. A BLOB is returned as an array of bytes. */
  export interface D1PreparedStatement {
    /** Returns a new statement. It accepts null, numbers, strings, booleans and bytes, and throws for other values. */
    bind(...values: unknown[]): D1PreparedStatement;
    first<T = Row>(): Promise<T | null>;
    first<T = unknown>(column: string): Promise<T | null>;
    all<T = Row>(): Promise<D1Result<T>>;
    /** The same as `all`. */
    run<T = Row>(): Promise<D1Result<T>>;
    /** Returns each row as an array, after the column names if they are asked for. */
    raw<T = unknown[]>(options: { columnNames: true }): Promise<[string[], ...T[]]>;
    raw<T = unknown[]>(options?: { columnNames?: false }): Promise<T[]>;
  }

  export interface D1Result<T = Row> {
    success: true;
    results: T[];
    meta: D1Meta;
  }

  export interface D1Meta {
    /** The rows that the statement inserted, updated or deleted, without those of triggers and foreign keys. */
    changes: number;
    /** The rowid of the transaction's latest insert, or 0. */
    last_row_id: number;
    /** In milliseconds, including the wait for the database. */
    duration: number;
    changed_db: boolean;
    /** The number of rows returned. */
    rows_read: number;
    /** The same as `changes`. */
    rows_written: number;
    /** Always 0. */
    size_after: number;
    served_by: string;
  }

  /** The cache that all functions of the namespace share. */
  export const cache: {
    /** Returns a value, or undefined if it is missing or empty. */
    get(key: string, as?: "text"): Promise<string | undefined>;
    get<T = any>(key: string, as: "json"): Promise<T | undefined>;
    get(key: string, as: "bytes"): Promise<Uint8Array<ArrayBuffer> | undefined>;
    /** Sets a value. Without `ttl` it stays until it is deleted or evicted. */
    set(key: string, value: Payload, lifetime?: Lifetime): Promise<void>;
    /** Atomically sets a value if the key is absent. Returns whether the value was set. */
    setIfAbsent(key: string, value: Payload, lifetime?: Lifetime): Promise<boolean>;
    delete(key: string): Promise<void>;
    /** For a counter beyond 2^53. Such a sum is a BigInt even if `by` is a number. */
    add(key: string, by: bigint, lifetime?: Lifetime): Promise<bigint>;
    /** Atomically increments an integer and returns the new value. `ttl` applies only if this creates the key. */
    add(key: string, by?: number, lifetime?: Lifetime): Promise<number>;
  };

  /** The namespace's file storage. Files are addressed by content ID (CID). */
  export const storage: {
    /**
     * Stores a file and returns its content ID. The name is only a label. A stream may be larger than the function's
     * memory. If it fails, nothing is stored. Of a request or a response, it stores the body.
     */
    put(name: string, content: string | BufferSource | Blob | ReadableStream | Request | Response): Promise<string>;
    /** Reads a whole file, or a byte range of it. */
    get(cid: string, part?: { from?: number; length?: number }): Promise<Uint8Array<ArrayBuffer> | undefined>;
    /**
     * Returns a public URL path for a file. The content type is `type`, or is derived from the file's name. Without
     * `ttl` the URL is valid as long as the file exists.
     */
    url(cid: string, options?: Lifetime & { type?: string }): Promise<string>;
    size(cid: string): Promise<number | undefined>;
    /**
     * If the same bytes were stored more than once, it throws an error with the `code` "CONFLICT". With `shared`, it
     * deletes the file for all who have stored it: pass that once no row refers to the file.
     */
    delete(cid: string, options?: { shared?: boolean }): Promise<void>;
  };

  /** Publishes a message to a topic's subscribers, and invokes the functions that have a trigger on the topic. */
  export function publish(topic: string, message: Payload): Promise<void>;
  /** Publishes up to 100 messages. If it throws, some of them may have been published. */
  export function publishBatch(messages: { topic: string; data: Payload }[]): Promise<void>;

  /** Invokes another function of the namespace as the same caller. The input is sent as JSON, unless it is bytes. */
  export function invoke<T = any>(name: string, input?: unknown, as?: "json"): Promise<T>;
  export function invoke(name: string, input: unknown, as: "text"): Promise<string>;
  export function invoke(name: string, input: unknown, as: "bytes"): Promise<Uint8Array<ArrayBuffer>>;
  /** Invokes another function in the background, without waiting for its result. */
  export function invokeAsync(name: string, input?: unknown): Promise<void>;
  /** With options, it returns the invocation's ID, and whether the option `id` had been used before. */
  export function invokeAsync(
    name: string,
    input: unknown,
    options: InvokeOptions,
  ): Promise<{ id: string; duplicate: boolean }>;
  /** Cancels a delayed invocation by the ID that `invokeAsync` returned. Throws if it is already due. */
  export function cancelInvocation(id: string): Promise<{ invocation_id: string; status: string }>;

  /** A number of seconds, or a string such as "500ms", "30s", "5m", "2h" or "3d". */
  export type Duration = number | string;

  export interface InvokeOptions {
    /** How long to wait, up to 366 days. */
    delay?: Duration;
    /** When to run, instead of `delay`. */
    at?: Date | string;
    /** Deduplicates invocations of the same function, until 24 hours after the invocation is due. */
    id?: string;
    /** The function's invocations with the same key run one at a time, in order. */
    key?: string;
  }

  /** The steps of a workflow run. Each needs a name that is unique in the run. A failed step throws an `OramaError`. */
  export interface Step {
    /** The run's ID. */
    readonly id: string;
    /** Runs the code at least once, and stores its result as JSON. It fails for a result that JSON would lose. */
    do<T>(name: string, code: (attempt: StepAttempt) => T | Promise<T>): Promise<T>;
    do<T>(name: string, options: StepOptions, code: (attempt: StepAttempt) => T | Promise<T>): Promise<T>;
    /** Runs the statements atomically and exactly once. */
    transaction(name: string, ...statements: (Statement | Statement[] | string)[]): Promise<void>;
    /** Pauses the run for a duration, or until a time, which may be an RFC 3339 string. */
    sleep(name: string, time: Duration | Date): Promise<void>;
    /**
     * Waits for a signal, which has the step's name unless `signal` is set. Returns its payload, `true` if it has
     * none, or null after the timeout.
     */
    waitFor<T = any>(name: string, options?: { timeout?: Duration; signal?: string }): Promise<T | null>;
  }

  export interface StepOptions {
    /** How often the code is retried if it throws: 3 by default, at most 100. */
    retries?: number;
    /** The pause before the first retry: a second by default. It doubles each time, up to an hour. */
    backoff?: Duration;
    /** The time for one attempt: by default and at most, the function's timeout. Reaching it is a failed attempt. */
    timeout?: Duration;
  }

  export interface StepAttempt {
    /** Counts from 1. */
    attempt: number;
    /** An idempotency key for external services, which is the same in every attempt of this step. */
    key: string;
    /** Aborted when the attempt times out. Pass it to `fetch`. */
    readonly signal: AbortSignal;
  }

  /** Thrown by a step's code to fail the step without a retry. */
  export class NonRetryableError extends Error {}

  /** A workflow run, as in the HTTP API. Times are in RFC 3339 format. */
  export interface WorkflowRun {
    id: string;
    function: string;
    version: number;
    status: "running" | "sleeping" | "completed" | "failed" | "cancelled";
    request_id: string;
    created_at: string;
    wakes_at?: string;
    ended_at?: string;
    error?: string;
  }

  export interface RunDetails {
    run: WorkflowRun;
    input: any;
    output?: any;
    steps: { name: string; kind: string; status: string; attempts: number; output?: any; error?: string }[];
    /** The signals that no step has received yet. */
    signals: { name: string; created_at: string }[];
  }

  /** The workflow runs of the namespace. Inputs and payloads are sent as JSON. */
  export const workflows: {
    /** Starts a run of a function, unless a run with this `id` exists. */
    start(
      name: string,
      input?: unknown,
      options?: { id?: string },
    ): Promise<{ id: string; version: number; duplicate: boolean }>;
    /** Sends a signal, which is kept until a step waits for it. Throws if the run is completed or cancelled. */
    signal(id: string, name: string, payload?: unknown): Promise<WorkflowRun>;
    /** Returns a run with its steps. Throws with the code "NOT_FOUND" if there is none. */
    get(id: string): Promise<RunDetails>;
    cancel(id: string): Promise<WorkflowRun>;
  };

  /**
   * Returns the Durable Objects of a class that `durable_objects` in function.yaml lists: this function's, or those of
   * another function of the namespace. It also works in top-level code. A class in Go or Rust takes only arguments that
   * are exactly JSON, so no `undefined`, Date or bytes.
   */
  export function durableObjects<T = any>(
    className: string,
    options?: { function?: string },
  ): DurableObjectNamespace<T>;

  export interface DurableObjectNamespace<T = any> {
    /** Returns a stub of the object with this name. The first call creates the object. */
    getByName(name: string): DurableObjectStub<T>;
    get(id: DurableObjectId): DurableObjectStub<T>;
    idFromName(name: string): DurableObjectId;
    /** Parses the text of an ID of this class. */
    idFromString(text: string): DurableObjectId;
    newUniqueId(): DurableObjectId;
  }

  export interface DurableObjectId {
    /** The name that the ID was derived from. */
    readonly name?: string;
    equals(other: DurableObjectId): boolean;
    /** Returns 64 hexadecimal digits. */
    toString(): string;
  }

  /** Calls an object. Each method of the class `T` returns a promise. */
  export type DurableObjectStub<T = any> = {
    readonly id: DurableObjectId;
    readonly name?: string;
    /** Calls the object's `fetch`. The response has a `webSocket` if the object has accepted an upgrade. */
    fetch(input: Request | string, init?: RequestInit): Promise<Response & { readonly webSocket: WebSocket | null }>;
  } & (0 extends 1 & T ? Record<string, (...args: any[]) => Promise<any>> : RemoteMembers<T>);

  export type RemoteMembers<T> = {
    [Name in Exclude<keyof T, keyof DurableObject | "id" | "name">]: T[Name] extends (...args: infer A) => infer R
      ? (...args: A) => Promise<Awaited<R>>
      : Promise<Awaited<T[Name]>>;
  };

  /** The base class of a Durable Object. Export the class from the entry file. Stubs can call its other methods. */
  export class DurableObject<E = Env> {
    constructor(ctx: DurableObjectState, env: E);
    readonly ctx: DurableObjectState;
    readonly env: E;
    fetch?(request: Request): Response | Promise<Response>;
    /** Runs at the time of `storage.setAlarm`. If it throws, it is retried six times. */
    alarm?(info: { isRetry: boolean; retryCount: number; scheduledTime: number }): unknown;
    /** Handles a message of a socket that `ctx.acceptWebSocket` has accepted. */
    webSocketMessage?(socket: WebSocket, message: string | ArrayBuffer): unknown;
    webSocketClose?(socket: WebSocket, code: number, reason: string, wasClean: boolean): unknown;
    webSocketError?(socket: WebSocket, error: unknown): unknown;
  }

  export interface DurableObjectState {
    readonly id: DurableObjectId;
    readonly storage: DurableObjectStorage;
    /** Keeps out all other events until the callback's promise settles. If it rejects, the object is reset. */
    blockConcurrencyWhile<T>(callback: () => T): Promise<Awaited<T>>;
    waitUntil(promise: Promise<unknown>): void;
    /** Resets the object, and discards the writes whose commit has not begun. */
    abort(reason?: string, options?: { retryAlarm?: boolean }): void;
    /** Accepts one end of a `WebSocketPair`, with up to 10 tags. It stays open while the object hibernates. */
    acceptWebSocket(socket: WebSocket, tags?: string[]): void;
    /** Returns the accepted sockets, or those with a tag. */
    getWebSockets(tag?: string): WebSocket[];
    getTags(socket: WebSocket): string[];
    /** Responds to one exact text without waking the object. Without an argument, it stops that. */
    setWebSocketAutoResponse(pair?: WebSocketRequestResponsePair): void;
    getWebSocketAutoResponse(): WebSocketRequestResponsePair | null;
    getWebSocketAutoResponseTimestamp(socket: WebSocket): Date | null;
    /** Limits the time of one event of a socket, in milliseconds. */
    setHibernatableWebSocketEventTimeout(timeout?: number): void;
    getHibernatableWebSocketEventTimeout(): number | null;
  }

  /** A range of keys, which are ordered by their UTF-8 bytes. `end` is exclusive. */
  export interface KeyRange {
    start?: string;
    startAfter?: string;
    end?: string;
    prefix?: string;
    reverse?: boolean;
    limit?: number;
  }

  /** An object's keys and alarm. Values are copied as by `structuredClone`. */
  export interface KeysAndAlarm {
    get<T = any>(key: string): Promise<T | undefined>;
    get<T = any>(keys: string[]): Promise<Map<string, T>>;
    list<T = any>(range?: KeyRange): Promise<Map<string, T>>;
    put(key: string, value: unknown): Promise<void>;
    put(entries: Record<string, unknown>): Promise<void>;
    /** Returns whether the key existed, or how many did. */
    delete(key: string): Promise<boolean>;
    delete(keys: string[]): Promise<number>;
    /** Returns Unix time in milliseconds. */
    getAlarm(): Promise<number | null>;
    /** Replaces the object's alarm. */
    setAlarm(time: number | Date): Promise<void>;
    deleteAlarm(): Promise<void>;
  }

  /** An object's storage. The writes of a turn commit together, and nothing leaves the object before they have. */
  export interface DurableObjectStorage extends KeysAndAlarm {
    /** The object's own SQLite database. */
    readonly sql: {
      exec<T = Row>(query: string, ...args: (string | number | BufferSource | null)[]): SqlCursor<T>;
      /** In bytes. */
      readonly databaseSize: number;
    };
    /** The same keys, without promises. */
    readonly kv: {
      get<T = any>(key: string): T | undefined;
      list<T = any>(range?: KeyRange): Iterable<[string, T]>;
      put(key: string, value: unknown): void;
      delete(key: string): boolean;
    };
    /** Rolls back SQL, keys and the alarm if the callback throws. */
    transactionSync<T>(callback: () => T): T;
    transaction<T>(callback: (transaction: KeysAndAlarm & { rollback(): void }) => Promise<T>): Promise<T>;
    /** Deletes SQL, keys and the alarm. */
    deleteAll(): Promise<void>;
    /** Waits until the earlier writes are committed. */
    sync(): Promise<void>;
  }

  /** The rows of a statement in an object's database. A BLOB is returned as an ArrayBuffer. */
  export interface SqlCursor<T = Row> extends Iterable<T> {
    next(): IteratorResult<T, undefined>;
    toArray(): T[];
    /** Throws unless there is exactly one row. */
    one(): T;
    /** Returns each row as an array. */
    raw<Values = any[]>(): IterableIterator<Values>;
    readonly columnNames: string[];
    readonly rowsRead: number;
    readonly rowsWritten: number;
  }

  /** Issues a JWT that authenticates an end user. It expires after `ttl`: 15 minutes by default, at most a day. */
  export function issueToken(user: string, options?: Lifetime & { claims?: Record<string, string> }): Promise<string>;
  /** Hashes a password for storage. */
  export function hashPassword(password: string): Promise<string>;
  /**
   * Verifies a password against a hash from `hashPassword`, or a bcrypt hash. A missing hash returns false after the
   * same delay, and a hash in another format throws.
   */
  export function checkPassword(password: string, hash: string | undefined): Promise<boolean>;

  export interface Notification {
    title?: string;
    body?: string;
    priority?: "high" | "normal";
    channel?: string;
    sound?: string;
    badge?: number;
    /** Custom data for the app. */
    data?: unknown;
    /** Seconds for which the service keeps it for an offline device. */
    ttl?: number;
    /** With ntfy: the URL that a tap opens. */
    click?: string;
    /** Sends the notification only to the device with this token, which need not be registered. */
    pushToken?: string;
  }

  export interface Delivery {
    deviceId: string;
    provider: string;
    success: boolean;
    /** The status of the push service's last response. */
    http_status?: number;
    reason?: string;
    message?: string;
    /** The provider no longer knows the device, so its registration was removed. */
    unregistered?: boolean;
  }

  /**
   * Sends a push notification to all of a user's devices. Throws if a delivery fails; others may have succeeded.
   * Without a push service, the error has the `code` "NOT_CONFIGURED".
   */
  export function push(user: string, notification: Notification): Promise<Delivery[]>;

  /** Returns the ID of the WebSocket client whose frame is being handled. */
  export function socketClient(): string | undefined;
  /** Sends a frame to a WebSocket client on any node: bytes as a binary frame, anything else as a text frame. */
  export function send(client: string, data: Payload): Promise<void>;
  /** Sends a frame to all clients that `bridge` has subscribed to the topic. */
  export function broadcast(topic: string, data: Payload): Promise<void>;
  /** Subscribes a WebSocket client to a topic. */
  export function bridge(client: string, topic: string): Promise<void>;
  /** Unsubscribes a WebSocket client from a topic. */
  export function unbridge(client: string, topic: string): Promise<void>;
  /** Unsubscribes all clients of an end user, on all nodes. Throws if a node has not confirmed it. */
  export function unbridgeUser(subject: string, topic: string): Promise<void>;
  /** Closes all function sockets of an end user with 1008, on all nodes. Throws if a node has not confirmed it. */
  export function disconnectUser(subject: string): Promise<void>;
  /**
   * Shares ephemeral state of the current client, such as presence or typing, with a topic's subscribers. The state
   * expires after `ttl` (a minute by default), or when the client disconnects.
   */
  export function setState(topic: string, key: string, value?: Payload, lifetime?: Lifetime): Promise<void>;
  /** Removes state that `setState` has set. */
  export function clearState(topic: string, key: string): Promise<void>;
  /** Returns the current ephemeral state of all clients on a topic. */
  export function states(
    topic: string,
  ): Promise<{ key: string; client: string; value: string | Uint8Array; ttl: number }[]>;
}

/** Helpers for unit tests with Vitest. Settings last until the end of the test file. */
declare module "orama/test" {
  /** The `env` argument of a handler. */
  export const env: import("orama").Env;
  /** Creates the `context` argument of a handler. It takes the type that the handler expects, such as Wrangler's. */
  export function context<Expected = unknown>(): import("orama").Context & Expected;
  /** Waits for the promises of `waitUntil`, and throws if one is rejected. It also runs after each test. */
  export function settled(): Promise<void>;
  /** Overrides variables of the project. */
  export function setVars(vars: Record<string, string | undefined>): void;
  /** Sets secrets. A test never gets those of a node. */
  export function setSecrets(secrets: Record<string, string | undefined>): void;
  /** Sets the end user that `caller()` returns. Without an argument, the caller is anonymous, as at the start. */
  export function setCaller(caller?: { subject: string; claims?: Record<string, string> }): void;
}

declare namespace Cloudflare {
  /** `wrangler types` adds the project's names. */
  // biome-ignore lint/suspicious/noEmptyInterface: it merges with the generated interface.
  interface Env {}
}

// The globals of Workers. `wrangler types` declares them too, so a Wrangler project's copy of this file ends here.

/** Two connected WebSockets. Accept one, and return the other in a response with the status 101. */
declare const WebSocketPair: new () => { 0: WebSocket; 1: WebSocket };

/** The argument of `setWebSocketAutoResponse`. */
declare class WebSocketRequestResponsePair {
  constructor(request: string, response: string);
  readonly request: string;
  readonly response: string;
}

interface WebSocket {
  /** Starts the events of one end of a `WebSocketPair`, or of a response's `webSocket`. */
  accept(): void;
  /** Keeps a value of up to 16 KiB with the socket, also while its Durable Object hibernates. */
  serializeAttachment(value: unknown): void;
  deserializeAttachment(): any;
}

interface ResponseInit {
  /** With the status 101: the client's end of a `WebSocketPair`. */
  webSocket?: WebSocket | null;
}

/** Files with these extensions are imported as strings. */
declare module "*.html" {
  const text: string;
  export default text;
}
declare module "*.txt" {
  const text: string;
  export default text;
}
declare module "*.sql" {
  const text: string;
  export default text;
}
declare module "*.css" {
  const text: string;
  export default text;
}
declare module "*.svg" {
  const text: string;
  export default text;
}
declare module "*.md" {
  const text: string;
  export default text;
}
