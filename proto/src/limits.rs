//! User-visible limits and their defaults. `docs/reference/limits.md` lists them, with those of single modules.
//!
//! Sizes are bytes unless the name says otherwise.

pub const KIB: usize = 1024;
pub const MIB: usize = 1024 * KIB;

/// Longest function or namespace-scoped name, in characters.
pub const NAME_MAX_CHARS: usize = 64;
/// Longest secret name, in characters.
pub const SECRET_NAME_MAX_CHARS: usize = 128;
/// Largest secret value.
pub const SECRET_VALUE_MAX_BYTES: usize = 64 * KIB;
/// Longest password that a function may have hashed or checked.
pub const PASSWORD_MAX_BYTES: usize = KIB;
/// Longest API key or token. A token of Microsoft Entra ID with its maximum of 200 groups has about 13 KiB.
pub const CREDENTIAL_MAX_BYTES: usize = 32 * KIB;
/// Most secrets of a namespace.
pub const SECRETS_PER_NAMESPACE: usize = 1_000;

/// Largest WebAssembly module that may be deployed.
pub const WASM_MAX_BYTES: usize = 32 * MIB;
/// Largest archive of a version's static assets.
pub const ASSETS_MAX_BYTES: usize = 64 * MIB;
/// Most files in such an archive.
pub const ASSET_FILES_MAX: usize = 20_000;
/// Longest path of a file in it.
pub const ASSET_PATH_MAX_BYTES: usize = KIB;
/// Most lines of its `_headers` or `_redirects` file, without comments and empty lines.
pub const ASSET_RULES_MAX: usize = 2_100;
/// Largest size of each of these two files.
pub const ASSET_RULES_MAX_BYTES: usize = 256 * KIB;
/// Most patterns in `run_worker_first`.
pub const ASSET_PATTERNS_MAX: usize = 100;
/// Longest of these patterns.
pub const ASSET_PATTERN_MAX_BYTES: usize = 256;
/// `keep_hashed_assets_sec` of Wrangler projects and canaries that do not set it.
pub const ASSET_KEEP_DEFAULT_SECS: u32 = 3_600;
/// Largest `keep_hashed_assets_sec`.
pub const ASSET_KEEP_MAX_SECS: u32 = 7 * 86_400;
/// Archives of other versions that a request for a hashed file may load.
pub const ASSET_ARCHIVES_SEARCHED: usize = 3;
/// Largest text field of a deploy form; the metadata part may be this long.
pub const DEPLOY_FIELD_MAX_BYTES: usize = 256 * KIB;
/// Largest JSON body of an administrative or secrets call.
pub const JSON_BODY_MAX_BYTES: usize = 512 * KIB;
/// Largest buffered invocation body: default.
pub const INVOKE_BODY_MAX_BYTES: usize = 10 * MIB;
/// Largest streamed invocation body: default.
pub const STREAMED_BODY_MAX_BYTES: usize = 100 * MIB;
/// Largest buffered invocation body that a node can be configured to accept.
pub const INVOKE_BODY_LARGEST_BYTES: usize = 128 * MIB;
/// Memory for the bodies of all requests of a node together: default.
pub const BODY_MEMORY_BYTES: usize = 256 * MIB;
/// Largest guest output.
pub const OUTPUT_MAX_BYTES: usize = 10 * MIB;

/// Memory limit of a function, MiB: smallest allowed.
pub const MEMORY_MIN_MB: u32 = 1;
/// Memory limit of a function, MiB: largest allowed.
pub const MEMORY_MAX_MB: u32 = 256;
/// Memory limit of a function, MiB: default.
pub const MEMORY_DEFAULT_MB: u32 = 64;
/// Timeout, seconds: smallest allowed.
pub const TIMEOUT_MIN_SECS: u32 = 1;
/// Timeout, seconds: largest allowed.
pub const TIMEOUT_MAX_SECS: u32 = 300;
/// Timeout, seconds: default.
pub const TIMEOUT_DEFAULT_SECS: u32 = 30;
/// Retries after a failed attempt: largest allowed.
pub const RETRY_MAX: u32 = 5;
/// Seconds before the first retry: default.
pub const RETRY_DELAY_DEFAULT_SECS: u32 = 5;
/// Seconds before the first retry: largest allowed.
pub const RETRY_DELAY_MAX_SECS: u32 = 300;
/// Longest pause before any retry, seconds.
pub const RETRY_BACKOFF_MAX_SECS: u32 = 300;

/// Environment variables of one function version.
pub const ENV_VARS_MAX: usize = 128;
/// Total bytes of keys and values of a version's environment variables.
pub const ENV_TOTAL_MAX_BYTES: usize = 64 * KIB;
/// Total bytes of a version's command-line arguments.
pub const ARGS_MAX_BYTES: usize = 16 * KIB;

/// Longest log line; the rest is truncated.
pub const LOG_LINE_MAX_BYTES: usize = 16 * KIB;
/// Log lines of one invocation; further ones are dropped and counted.
pub const LOG_LINES_MAX: usize = 1_000;
/// Total bytes of log text of one invocation.
pub const LOG_TOTAL_MAX_BYTES: usize = 256 * KIB;

/// Most functions in one atomic deployment.
pub const FUNCTIONS_PER_DEPLOYMENT: usize = 100;
/// Most functions of a namespace.
pub const FUNCTIONS_PER_NAMESPACE: usize = 1_000;
/// Versions that are kept of a function. The oldest are deleted first, but never the latest active one.
pub const VERSIONS_KEPT: usize = 100;
/// Most namespaces of a cluster.
pub const NAMESPACES_MAX: usize = 10_000;
/// Most triggers of a namespace.
pub const TRIGGERS_PER_NAMESPACE: usize = 1_000;
/// Most settings that the platform keeps for a namespace, such as those of push.
pub const SETTINGS_PER_NAMESPACE: usize = 100;
/// Most custom domains of a namespace. Each counts as one of its settings.
pub const DOMAINS_PER_NAMESPACE: usize = 20;
/// Longest domain, in characters.
pub const DOMAIN_MAX_CHARS: usize = 120;
/// Most API keys of a namespace.
pub const KEYS_PER_NAMESPACE: usize = 100;
/// The length of the longest chain of API keys that created each other, including the operator's key at its start.
pub const KEY_LINEAGE_MAX: usize = 4;
/// The API keys that a namespace can revoke as leaked, before it must revoke all its tokens and URLs.
pub const LEAKED_KEYS_PER_NAMESPACE: usize = 1_000;
/// The signing keys of one kind that verify at the same time.
pub const SIGNING_KEYS_MAX: usize = 8;
/// The named operators of a cluster.
pub const OPERATORS_MAX: usize = 200;
/// Most topic patterns that a namespace allows for end users. Each counts as one of its settings.
pub const OPEN_TOPICS_PER_NAMESPACE: usize = 50;
/// Most OIDC providers of a namespace. Each counts as one of its settings.
pub const ISSUERS_PER_NAMESPACE: usize = 8;

/// Most bytes of a record in a backup. It is more than the limits on the numbers of versions and secrets allow.
pub const BACKUP_RECORD_MAX_BYTES: usize = 16 * 1024 * MIB;

/// Records that a query of logs returns by default.
pub const LOGS_DEFAULT: usize = 50;
/// Most records that a query of logs returns.
pub const LOGS_MAX: usize = 500;
/// Days for which an invocation record is kept, unless a setting says otherwise.
pub const LOGS_KEPT_DAYS: u32 = 7;
/// Longest text that logs are searched for.
pub const LOGS_TEXT_MAX_BYTES: usize = KIB;

/// Most members of a cluster.
pub const MEMBERS_MAX: usize = 64;
/// Most workers of a cluster: each has a link to every other node.
pub const WORKERS_MAX: usize = 64;
/// The clock skew above which a problem is reported. More than this cannot be network delay, and affects token
/// validation.
pub const CLOCK_SKEW_MAX_MS: u64 = 5_000;
/// Most data groups of a cluster.
pub const DATA_GROUPS_MAX: usize = 256;
/// Most replicas of a data group.
pub const REPLICAS_MAX: usize = 9;
/// Most addresses of a member.
pub const ADDRESSES_PER_MEMBER: usize = 16;
/// Longest address, name or version of a member.
pub const ADDRESS_MAX_BYTES: usize = 256;

/// Most statements in a transaction or a batch of queries.
pub const SQL_TRANSACTION_OPS_MAX: usize = 2_000;
/// Statements per transaction when a long list is split up. Short transactions delay other writes less.
pub const SQL_OPS_MAX: usize = 100;
/// Longest statement.
pub const SQL_STATEMENT_MAX_BYTES: usize = 256 * KIB;
/// Most bytes of texts and arguments in a transaction or a batch. A log entry has at most 1 MiB.
pub const SQL_REQUEST_MAX_BYTES: usize = 960 * KIB;
/// Most parameters of a statement, which is SQLite's own limit.
pub const SQL_PARAMETERS_MAX: usize = 32_766;
/// Largest value in a database: text, BLOB or row.
pub const SQL_VALUE_MAX_BYTES: usize = MIB;
/// Most rows that one statement of a transaction or of a query batch returns.
pub const SQL_ROWS_MAX: usize = 10_000;
/// Most rows that a query returns when it is not part of a batch.
pub const SQL_ROWS_ALONE_MAX: usize = 100_000;
/// Most bytes of rows that a read returns, over all its queries.
pub const SQL_RESULT_MAX_BYTES: usize = 32 * MIB;
/// Most bytes of rows that a transaction returns, over all its statements.
pub const SQL_TRANSACTION_RESULT_MAX_BYTES: usize = 4 * MIB;
/// The timeout of a read in seconds.
pub const SQL_READ_MAX_SECS: u64 = 10;
/// The timeout of committing a write in seconds.
pub const SQL_WRITE_MAX_SECS: u64 = 10;
/// How long an interactive transaction may stay open, in seconds.
pub const SQL_INTERACTIVE_MAX_SECS: u64 = 10;
/// While another write waits, an interactive transaction loses the database's lock after this many milliseconds
/// without a statement.
pub const SQL_LOCK_IDLE_MAX_MILLIS: u64 = 500;
/// The same, after it has held the lock for this many.
pub const SQL_LOCK_HOLD_MAX_MILLIS: u64 = 2000;
/// Most bytes of pages that an interactive transaction changes. They stay in the leader's memory.
pub const SQL_INTERACTIVE_MAX_BYTES: usize = 16 * MIB;
/// Most steps of SQLite's virtual machine in a transaction: about half a second of simple work.
pub const SQL_STEPS_MAX: u64 = 20_000_000;
/// The step limit of a migration, and of a transaction that only builds an index. Neither can be split up.
pub const SQL_INDEX_STEPS_MAX: u64 = 100_000_000;
/// The timeout of a migration or of building an index, in seconds.
pub const SQL_INDEX_MAX_SECS: u64 = 60;
/// Largest database of a namespace: default.
pub const DATABASE_MAX_BYTES: usize = 1024 * MIB;
/// Largest body of `/v1/rqlite/*`.
pub const SQL_BODY_MAX_BYTES: usize = 4 * MIB;

/// Longest name of a topic.
pub const TOPIC_MAX_BYTES: usize = KIB;
/// Longest pattern for topics, in characters.
pub const PATTERN_MAX_CHARS: usize = 256;
/// Largest message on a topic. As an event of a trigger it must fit into a log entry.
pub const MESSAGE_MAX_BYTES: usize = 900 * KIB;
/// Most messages in a batch.
pub const MESSAGES_PER_BATCH: usize = 100;
/// Most messages that a function may publish in one invocation.
pub const MESSAGES_PER_INVOCATION: usize = 1_000;
/// Longest chain of functions that invoke each other through messages. Messages from the last function trigger nothing.
pub const TRIGGER_DEPTH_MAX: u8 = 5;
/// Deepest nesting of calls between functions.
pub const CALL_DEPTH_MAX: u8 = 8;
/// Most names in a function's `invocable_by`.
pub const INVOCABLE_BY_MAX: usize = 16;
/// Most queued events of a function.
pub const EVENTS_WAITING_MAX: u64 = 200_000;
/// A function's queued events may use an eighth of the database's size limit, and its dead letters another eighth.
pub const EVENTS_SHARE: u64 = 8;
/// Lower bound of each of those shares, unless the namespace has a limit of its own.
pub const EVENTS_SHARE_MIN_BYTES: u64 = 16 * MIB as u64;
/// Days after which a queued event becomes a dead letter.
pub const EVENTS_WAITING_DAYS: u64 = 30;
/// Events per second delivered from the backlog that built up while a function was disabled or failing.
pub const EVENTS_RETURNING_PER_SEC: u32 = 200;
/// The largest `concurrency` of a function.
pub const EVENT_CONCURRENCY_MAX: u32 = 10_000;
/// Most queues that a function consumes.
pub const QUEUE_CONSUMERS_MAX: u32 = 32;
/// Most messages that are sent to a queue, or delivered from it, at once.
pub const QUEUE_BATCH_MAX: u32 = 100;
/// The longest delay of a message in a queue, or of its retry.
pub const QUEUE_DELAY_MAX_SECS: u32 = 86_400;
/// Largest input and largest output of an asynchronous call.
pub const ASYNC_CALL_MAX_BYTES: usize = 900 * KIB;
/// Hours for which the result of an asynchronous call is kept.
pub const ASYNC_CALL_KEPT_HOURS: u64 = 24;
/// The longest delay of an invocation, and the longest sleep or wait of a workflow.
pub const DELAY_MAX_DAYS: u64 = 366;
/// The deduplication window: hours after an invocation is due during which its id cannot be reused.
pub const INVOCATION_ID_KEPT_HOURS: u64 = 24;
/// The longest id or key of an invocation, and the longest name of a step or signal.
pub const DURABLE_NAME_MAX_BYTES: usize = 256;
/// Delayed invocations, invocation ids and workflow runs may use a quarter of the database's size limit.
pub const DURABLE_SHARE: u64 = 4;
/// The largest input or result of a run, or payload of a signal.
pub const WORKFLOW_VALUE_MAX_BYTES: usize = 256 * KIB;
/// The largest result of a step. It must fit into one transaction.
pub const STEP_RESULT_MAX_BYTES: usize = 768 * KIB;
/// The total size of a run's step results above which no new step starts.
pub const RUN_RESULTS_MAX_BYTES: usize = 32 * MIB;
pub const RUN_STEPS_MAX: usize = 20_000;
/// Steps of a run whose code runs at the same time.
pub const RUN_PARALLEL_STEPS_MAX: usize = 16;
/// Signals of a run that no step has received yet.
pub const RUN_SIGNALS_MAX: u64 = 100;
/// Days for which a finished run is kept, if it has failed or its function has no `run_retention`.
pub const RUN_KEPT_DAYS: u64 = 7;
/// Largest `run_retention`.
pub const RUN_RETENTION_MAX_SECS: u32 = 30 * 86_400;
/// Versions of a namespace's functions that workflow runs may keep from being pruned.
pub const PINS_PER_NAMESPACE: usize = 1_000;
/// Asynchronous invocations by anonymous callers may use a 32nd of the database's size limit. The results of all other
/// callers get one [`EVENTS_SHARE`].
pub const ANONYMOUS_CALLS_SHARE: u64 = 32;

/// Largest body of a function's outbound HTTP request, and of the decompressed response, unless they are streamed.
pub const FETCH_BODY_MAX_BYTES: usize = 8 * MIB;
/// The timeout of such a request in seconds, including redirects.
pub const FETCH_MAX_SECS: u64 = 30;
/// Most redirects that are followed.
pub const FETCH_REDIRECTS_MAX: usize = 10;
/// Most requests of one namespace that a node has in progress. Further ones wait.
pub const FETCHES_PER_NAMESPACE: usize = 256;
/// Most requests of all namespaces that a node has in progress.
pub const FETCHES_MAX: usize = 1_024;

/// Largest body with settings of push.
pub const PUSH_CONFIG_MAX_BYTES: usize = 16 * KIB;
/// Largest body with a device.
pub const PUSH_DEVICE_MAX_BYTES: usize = 4 * KIB;
/// Longest token of a device.
pub const PUSH_TOKEN_MAX_BYTES: usize = 512;
/// Most devices of a user. Registering another device replaces the least recently registered.
pub const PUSH_DEVICES_PER_USER: usize = 20;
/// Largest notification that a function sends.
pub const PUSH_MESSAGE_MAX_BYTES: usize = 16 * KIB;
/// Largest notification that is sent over HTTP.
pub const PUSH_SEND_MAX_BYTES: usize = 64 * KIB;

/// The default memory of a node for the caches of all namespaces. One namespace may use half of it.
pub const CACHE_MEMORY_BYTES: usize = 256 * MIB;
/// Largest value in a cache.
pub const CACHE_VALUE_MAX_BYTES: usize = MIB;
/// Longest key in a cache.
pub const CACHE_KEY_MAX_BYTES: usize = KIB;
/// Longest name of a cache's map.
pub const CACHE_MAP_MAX_BYTES: usize = 128;
/// Most keys in one request.
pub const CACHE_KEYS_MAX: usize = 1_000;
/// Longest TTL of a cache entry in seconds: ten years. An entry without a TTL never expires.
pub const CACHE_TTL_MAX_SECS: u64 = 10 * 365 * 86_400;
/// Most keys that one scan of a cache returns.
pub const CACHE_SCAN_MAX: usize = 10_000;

/// Largest file of a namespace.
pub const FILE_MAX_BYTES: u64 = 1 << 30;
/// Longest name of a file.
pub const FILE_NAME_MAX_BYTES: usize = 255;
/// How many nodes store each file, if there are that many.
pub const FILE_COPIES: usize = 3;
/// Most bytes of a file that a function may store or read in one call.
pub const FILE_CALL_MAX_BYTES: usize = 32 * MIB;
/// Hours after which an unpinned file is deleted.
pub const FILE_UNPINNED_HOURS: u64 = 24;
/// Most files in a list.
pub const FILES_LISTED: usize = 1_000;

/// Longest name of a KV namespace or an R2 bucket, with its prefix.
pub const OBJECT_STORE_MAX_BYTES: usize = 255;
/// Longest key of an object.
pub const OBJECT_KEY_MAX_BYTES: usize = KIB;
/// Largest metadata of an object, as its binding encodes it.
pub const OBJECT_METADATA_MAX_BYTES: usize = 16 * KIB;
/// Largest value that is stored in the database instead of a file.
pub const OBJECT_INLINE_MAX_BYTES: u64 = 64 << 10;
/// Most keys in a list or a delete.
pub const OBJECTS_LISTED: usize = 1_000;
/// Most objects that one request writes.
pub const OBJECT_BATCH_MAX: usize = 500;
/// Most bytes of their keys, metadata and values, which must fit into a transaction with the store's name.
pub const OBJECT_BATCH_MAX_BYTES: usize = 256 * KIB;
/// Days after which an unfinished multipart upload is deleted.
pub const OBJECT_UPLOAD_DAYS: u64 = 7;
/// The time in which a backup must copy objects: the hour for which replaced content is kept, less a margin for clocks.
pub const OBJECT_BACKUP_MAX_SECS: u64 = 55 * 60;

/// Largest frame of a WebSocket, in either direction.
pub const SOCKET_FRAME_MAX_BYTES: usize = MIB;
/// How many frames of a client may wait while its function handles one, by default.
pub const SOCKET_QUEUE: usize = 64;
/// The largest value of `ws_max_inflight_per_conn`.
pub const SOCKET_QUEUE_MAX: u32 = 1_024;
/// The longest idle timeout that a function can set for its sockets, in seconds.
pub const SOCKET_IDLE_MAX_SECS: u32 = 86_400;
/// Most subprotocols that a function can name for its sockets.
pub const SOCKET_PROTOCOLS_MAX: usize = 16;
/// The longest name of a subprotocol.
pub const SOCKET_PROTOCOL_MAX_BYTES: usize = 128;
/// The longest `ws_ping` or `ws_pong`.
pub const SOCKET_PING_MAX_BYTES: usize = 256;
/// Most topics to which functions may subscribe one client.
pub const SOCKET_TOPICS_MAX: usize = 1_000;
/// Most ephemeral entries of one client.
pub const EPHEMERAL_KEYS_MAX: usize = 256;
/// Longest key of an ephemeral entry.
pub const EPHEMERAL_KEY_MAX_BYTES: usize = KIB;
/// Largest value of an ephemeral entry.
pub const EPHEMERAL_PAYLOAD_MAX_BYTES: usize = 16 * KIB;
/// The default TTL of an ephemeral entry in seconds.
pub const EPHEMERAL_TTL_SECS: u64 = 60;
/// The longest TTL of an ephemeral entry in seconds.
pub const EPHEMERAL_TTL_MAX_SECS: u64 = 30 * 60;
/// Most ephemeral entries, or members, that one listing of a topic returns.
pub const LISTED_MAX: usize = 10_000;
/// Longest id of a member that is present on a topic.
pub const MEMBER_MAX_BYTES: usize = 256;
/// Largest metadata of a presence member.
pub const MEMBER_META_MAX_BYTES: usize = 4 * KIB;

/// Largest key of a Durable Object's key-value storage.
pub const DURABLE_KEY_MAX_BYTES: usize = 2 * KIB;
/// Largest serialized value of a Durable Object's key-value storage.
pub const DURABLE_VALUE_MAX_BYTES: usize = 8 * MIB;
/// Most bytes that a Durable Object may write in one turn or transaction.
pub const DURABLE_TURN_MAX_BYTES: usize = 32 * MIB;
/// Most statements that `commitWith` may add to one turn or transaction. A send to a queue counts as two.
pub const DURABLE_ATTACHED_OPS_MAX: usize = 1_000;
/// Most bytes of those statements and messages.
pub const DURABLE_ATTACHED_MAX_BYTES: usize = 512 * KIB;
/// Largest serialized arguments or result of a call to a Durable Object.
pub const DURABLE_MESSAGE_MAX_BYTES: usize = 32 * MIB;
/// Most calls that wait for one Durable Object.
pub const DURABLE_MAILBOX_CALLS_MAX: usize = 4_000;
/// Most bytes of the calls that wait for one Durable Object.
pub const DURABLE_MAILBOX_MAX_BYTES: usize = 128 * MIB;
/// Most events of a Durable Object that have started and have no reply yet.
pub const DURABLE_RUNNING_EVENTS_MAX: usize = 2_000;
/// The most open response streams of an object. They do not count as running events.
pub const DURABLE_STREAMS_MAX: usize = 4_096;
/// A Durable Object that has nothing to do is evicted after this many seconds.
pub const DURABLE_IDLE_SECONDS: u64 = 10;
/// A Durable Object is evicted this many seconds after its last event, even if it has timers.
pub const DURABLE_BACKGROUND_MAX_SECONDS: u64 = 140;
/// Longest run of a Durable Object's alarm, in seconds.
pub const DURABLE_ALARM_MAX_SECONDS: u64 = 15 * 60;
/// How often a failed alarm is retried, as on Cloudflare. A stored alarm with more failures is exhausted.
pub const DURABLE_ALARM_RETRIES_MAX: u32 = 6;
/// How long an exhausted alarm stays listed.
pub const DURABLE_EXHAUSTED_ALARM_DAYS: i64 = 14;
/// Seconds that the running events of a Durable Object get before a deploy or a handover resets it.
pub const DURABLE_RETIRE_SECONDS: u64 = 5;
/// Most WebSockets that a Durable Object has accepted.
pub const DURABLE_SOCKETS_MAX: usize = 32_768;
/// Most tags of a Durable Object's WebSocket.
pub const DURABLE_SOCKET_TAGS_MAX: usize = 10;
/// Longest tag of a Durable Object's WebSocket.
pub const DURABLE_SOCKET_TAG_MAX_BYTES: usize = 256;
/// Largest serialized attachment of a Durable Object's WebSocket.
pub const DURABLE_ATTACHMENT_MAX_BYTES: usize = 16 * KIB;
/// Longest automatic response of a Durable Object's WebSockets, and longest request for it.
pub const DURABLE_AUTO_RESPONSE_MAX_BYTES: usize = 2 * KIB;
/// Longest timeout that a Durable Object can set for the events of its WebSockets: seven days.
pub const DURABLE_SOCKET_TIMEOUT_MAX_MS: u32 = 7 * 24 * 60 * 60 * 1_000;
/// Longest name that a Durable Object sees as `ctx.id.name`.
pub const DURABLE_OBJECT_NAME_MAX_BYTES: usize = KIB;
/// The share of a database's size limit that its Durable Objects may use, in percent.
pub const DURABLE_SHARE_PERCENT: u64 = 75;
/// Most Durable Object classes of a function.
pub const DURABLE_CLASSES_MAX: usize = 100;
/// Most applied migrations of a function's Durable Object classes, and most current and former names of them.
pub const DURABLE_MIGRATIONS_MAX: usize = 500;
/// Longest name of a Durable Object class, and longest tag of a migration.
pub const DURABLE_CLASS_NAME_MAX_BYTES: usize = 256;
