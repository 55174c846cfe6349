//! The route table.

use orama_proto::Scope;
use orama_proto::api::auth::{
    Challenge, ChallengeRequest, Issuer, IssuerList, LogoutRequest, OpenTopic, OpenTopicList,
    RefreshRequest, VerifyRequest, WalletSession, WalletSettings,
};
use orama_proto::api::cache::{
    CacheCleared, CacheDone, CacheEntry, CacheHealth, CacheIncrRequest, CacheKeyRequest, CacheKeys,
    CacheKeysRequest, CachePutRequest, CacheResults, CacheScanRequest,
};
use orama_proto::api::database::{
    Committed, CreateTableRequest, DatabaseList, DatabaseRestorePreview, DatabaseRestoreRequest,
    DatabaseRestored, DatabaseScrubbed, Done, DropTableRequest, Executed, FindRequest, Items,
    PastQueryRequest, RolledBack, SelectRequest, SqlExecRequest, SqlQueryRequest, StatementList,
    Tables, TransactionRequest,
};
use orama_proto::api::events::{
    AddTriggerRequest, AddTriggerResponse, DeadLetter, DeadLetterChoice, DeadLetterList,
    DeadLettersMoved, InvocationAccepted, InvocationState, PublishBatchRequest, PublishRequest,
    Published, PublishedBatch, QueueList, ResultsDeleted, TriggerList,
};
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::api::node::{ConsoleLink, Health, NetworkStatus, PeerList, Status, Version};
use orama_proto::api::push::{
    DeviceList, PushConfig, PushStatus, RegisterDeviceRequest, RegisterDeviceResponse,
    SendPushRequest, SetPushConfigRequest,
};
use orama_proto::api::quotas::{LimitList, RequestRateLimit, SetLimitsRequest};
use orama_proto::api::sites::{DomainInfo, DomainList, PagesStored};
use orama_proto::api::stats::{ClusterStats, Stats};
use orama_proto::api::storage::{
    FileList, FileStatus, FileUrl, FileUrlRequest, PinRequest, Pinned, Unpinned, UploadForm,
    Uploaded,
};
use orama_proto::api::usage::UsageReport;
use orama_proto::api::warnings::WarningList;
use orama_proto::api::workflows::{
    RetryRunRequest, RunDetails, RunList, RunRetried, RunStarted, WorkflowRun,
};
use orama_proto::api::{
    ActorList, ClusterStatus, CreateKeyRequest, CreateKeyResponse, CreateNamespaceRequest,
    CreateNamespaceResponse, CreateTokenRequest, DataGroupsRequest, DeployForm, DeployResponse,
    DrainRequest, EnabledResponse, FunctionList, KeyList, LeaveResponse, LogsDeleted, LogsPage,
    LogsResponse, MasterKeyStatus, Message, ModuleStored, NamespaceList, PresenceList,
    PublishTogetherRequest, PublishTogetherResponse, RegisterValue, RestoredKeys, RestoredModule,
    RestoredNamespace, Revocation, RollbackRequest, RollbackResponse, SecretList, SecretResponse,
    SetSecretRequest, TokenResponse, TopicList, TransferRequest, UsageList, VersionList, WhoAmI,
};
use orama_proto::audit::AuditPage;
use orama_proto::function::FunctionInfo;
use orama_proto::sql_history::DatabaseHistory;
use serde_json::Value;

use super::Policy::{self, Admin, AnyCredential, Key, Optional, Owner, Public, Topic, User};
use super::contents::{archive, content, database, form, input, json, module, output, socket};
use super::parameters::AUDIT_PARAMS;
use super::parameters::{
    AFTER, BACKUP_KEY, CALLS, CLUSTER_STATS_PARAMS, CONSISTENCY_PARAMS, DEAD_LETTER_PARAMS,
    FILE_LIST_PARAMS, FUNCTION_SOCKET_PARAMS, IF_VERSION, INVOKE_IN_PARAMS, INVOKE_PARAMS,
    LOG_DELETION_PARAMS, LOG_PARAMS, LOG_SEARCH_PARAMS, PUBLIC_FILE_PARAMS, RUN_PARAMS, SETTINGS,
    STATS_PARAMS, SUBSCRIBE_PARAMS, USAGE_PARAMS, USAGE_PERIOD, USED,
};
use super::{DELETE, Endpoint, GET, PATCH, POST, PUT, Route, on, query};

const ANY_KEY: Policy = Key(&Scope::ALL);
const DEPLOY: Policy = Key(&[Scope::Deploy]);
const DEPLOY_OR_READ: Policy = Key(&[Scope::Deploy, Scope::Read]);
const INVOKE: Policy = Key(&[Scope::Invoke]);
const PUBLISH: Policy = Key(&[Scope::Publish]);
const READ: Policy = Key(&[Scope::Read]);

/// The first pattern that matches a path decides, so literal segments stand before captures at the same
/// position.
// rustfmt would put each argument on its own line, which makes the table hard to scan.
#[rustfmt::skip]
pub(crate) const ROUTES: &[Route] = &[
    on(GET, "/health", Public, Endpoint::Health)
        .returns("Alias of `/v1/health`.", &[(200, json::<Health>)]),
    on(GET, "/v1/health", Public, Endpoint::Health)
        .returns("Health check: reports whether the node is serving requests.", &[(200, json::<Health>)]),
    on(GET, "/v1/version", Public, Endpoint::Version)
        .returns("Returns the version of the node's binary.", &[(200, json::<Version>)]),
    on(GET, "/v1/status", Public, Endpoint::Status)
        .returns("Identifies the node that handled the request.", &[(200, json::<Status>)]),
    on(GET, "/v1/network/status", READ, Endpoint::NetworkStatus)
        .returns("Reports whether the node is connected to its cluster.", &[(200, json::<NetworkStatus>)]),
    on(GET, "/v1/network/peers", READ, Endpoint::Peers)
        .returns("Lists the peers that the node is connected to.", &[(200, json::<PeerList>)]),
    on(GET, "/v1/openapi.json", Public, Endpoint::OpenApi)
        .returns("Returns this reference as an OpenAPI document.", &[(200, json::<Value>)]),
    on(GET, "/v1/auth/jwks", Public, Endpoint::Jwks)
        .returns("Returns the public keys that verify JWTs, as a JSON Web Key Set (JWKS).", &[(200, json::<Value>)]),
    on(GET, "/.well-known/jwks.json", Public, Endpoint::Jwks)
        .returns("Alias of `/v1/auth/jwks`.", &[(200, json::<Value>)]),
    on(GET, "/v1/auth/whoami", AnyCredential, Endpoint::WhoAmI)
        .returns("Returns the identity behind the request's credential.", &[(200, json::<WhoAmI>)]),
    on(GET, "/v1/auth/keys", Owner, Endpoint::OwnKeys)
        .returns("Lists the API keys of the namespace, without their secret values. Only the operator can change them.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/auth/token", ANY_KEY, Endpoint::IssueToken)
        .returns("Exchanges an API key for a JWT that expires after 15 minutes.", &[(200, json::<TokenResponse>)]),
    on(POST, "/v1/auth/tokens", Owner, Endpoint::IssueUsersToken)
        .takes(json::<CreateTokenRequest>)
        .returns("Issues a JWT for an end user whom your backend has authenticated.", &[(201, json::<TokenResponse>)]),
    on(POST, "/v1/auth/challenge", Public, Endpoint::Challenge)
        .takes(json::<ChallengeRequest>)
        .returns("Returns a challenge for a wallet to sign. Wallet sign-in must be enabled in the namespace.", &[(200, json::<Challenge>)]),
    on(POST, "/v1/auth/verify", Public, Endpoint::SignIn)
        .takes(json::<VerifyRequest>)
        .returns("Verifies a wallet's signature and starts a session.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/api-key", Public, Endpoint::SignIn)
        .takes(json::<VerifyRequest>)
        .returns("Alias of `/v1/auth/verify`.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/refresh", Public, Endpoint::RefreshSession)
        .takes(json::<RefreshRequest>)
        .returns("Exchanges the refresh token of a wallet session for new tokens.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/logout", AnyCredential, Endpoint::LogOut)
        .takes(json::<LogoutRequest>)
        .returns("Revokes one session of a wallet, or all of its sessions.", &[(200, json::<Done>)]),
    on(GET, "/v1/auth/wallets", READ, Endpoint::WalletSettings)
        .returns("Returns the wallet sign-in settings.", &[(200, json::<WalletSettings>)]),
    on(PUT, "/v1/auth/wallets", Owner, Endpoint::SetWalletSettings)
        .takes(json::<WalletSettings>)
        .returns("Enables or disables wallet sign-in.", &[(200, json::<WalletSettings>)]),
    on(GET, "/v1/auth/issuers", READ, Endpoint::ListIssuers)
        .returns("Lists the OIDC providers whose tokens the namespace accepts.", &[(200, json::<IssuerList>)]),
    on(PUT, "/v1/auth/issuers", Owner, Endpoint::PutIssuer)
        .takes(json::<Issuer>)
        .returns("Adds an OIDC provider, or replaces the provider with the same name.", &[(200, json::<IssuerList>)]),
    on(DELETE, "/v1/auth/issuers/{issuer}", Owner, Endpoint::DeleteIssuer)
        .returns("Removes an OIDC provider.", &[(200, json::<IssuerList>)]),

    on(GET, "/v1/functions", DEPLOY_OR_READ, Endpoint::ListFunctions)
        .with(&[CALLS, query("all", "`1` lists every retained version, and not only the newest of each function.")])
        .returns("Lists the functions of the namespace.", &[(200, json::<FunctionList>)]),
    on(POST, "/v1/functions", DEPLOY, Endpoint::Deploy)
        .with(&[IF_VERSION])
        .takes(form::<DeployForm>)
        .returns("Deploys a module as a new version of a function.", &[(201, json::<DeployResponse>)]),
    on(GET, "/v1/functions/secrets", Owner, Endpoint::ListSecrets)
        .with(&[USED])
        .returns("Lists the names of the namespace's secrets.", &[(200, json::<SecretList>)]),
    on(PUT, "/v1/functions/secrets", Owner, Endpoint::SetSecret)
        .takes(json::<SetSecretRequest>)
        .returns("Sets a secret. The API never returns its value.", &[(200, json::<SecretResponse>)]),
    on(DELETE, "/v1/functions/secrets/{secret}", Owner, Endpoint::DeleteSecret)
        .returns("Deletes a secret.", &[(200, json::<SecretResponse>)]),
    on(GET, "/v1/functions/{function}", DEPLOY_OR_READ, Endpoint::GetFunction)
        .with(&[SETTINGS])
        .returns("Returns a function, or one version of it.", &[(200, json::<FunctionInfo>)]),
    on(DELETE, "/v1/functions/{function}", Owner, Endpoint::DeleteFunction)
        .returns("Deletes a function, or one version of it.", &[(200, json::<Message>)]),
    on(GET, "/v1/functions/{function}/module", READ, Endpoint::GetModule)
        .returns("Downloads the WebAssembly module of a function, or of one version of it.", &[(200, module)]),
    on(GET, "/v1/functions/{function}/pages", READ, Endpoint::GetPages)
        .returns("Downloads the static asset archive of a function, or of one version of it.", &[(200, archive)]),
    on(GET, "/v1/functions/{function}/versions", DEPLOY_OR_READ, Endpoint::Versions)
        .with(&[SETTINGS])
        .returns("Lists all versions of a function.", &[(200, json::<VersionList>)]),
    on(GET, "/v1/functions/{function}/logs", READ, Endpoint::Logs)
        .with(LOG_PARAMS)
        .returns("Lists the invocations of a function with their log lines.", &[(200, json::<LogsResponse>)]),
    on(POST, "/v1/modules", DEPLOY, Endpoint::StoreModule)
        .takes(module)
        .returns("Uploads a module for `/v1/deployments`. It is deleted after an hour if no function uses it.", &[(201, json::<ModuleStored>)]),
    on(POST, "/v1/pages", DEPLOY, Endpoint::StorePages)
        .takes(archive)
        .returns("Uploads a static asset archive for `/v1/deployments`. It is deleted after an hour if no function uses it.", &[(201, json::<PagesStored>)]),
    on(POST, "/v1/deployments", DEPLOY, Endpoint::PublishTogether)
        .takes(json::<PublishTogetherRequest>)
        .returns("Publishes new versions of several functions atomically.", &[(200, json::<PublishTogetherResponse>)]),
    on(POST, "/v1/host-calls", Owner, Endpoint::HostCall)
        .takes(json::<HostCall>)
        .returns("Calls a database, cache, file storage, pub/sub or authentication host function, for `go test` and `cargo test`.", &[(200, json::<HostAnswer>)]),
    on(GET, "/v1/usage/{month}", READ, Endpoint::OwnUsage)
        .with(&[USAGE_PERIOD])
        .returns("Reports what the namespace used in a month.", &[(200, json::<UsageReport>)]),
    on(GET, "/v1/stats", READ, Endpoint::Stats)
        .with(STATS_PARAMS)
        .returns("Returns the namespace's requests, errors, latency and CPU time for each minute of the last hour.", &[(200, json::<Stats>)]),
    on(GET, "/v1/logs", READ, Endpoint::SearchLogs)
        .with(LOG_SEARCH_PARAMS)
        .returns("Searches the invocation logs of all functions in the namespace.", &[(200, json::<LogsPage>)]),
    on(DELETE, "/v1/logs", Owner, Endpoint::DeleteLogs)
        .with(LOG_DELETION_PARAMS)
        .returns("Deletes invocation logs.", &[(200, json::<LogsDeleted>)]),
    on(POST, "/v1/functions/{function}/invoke", Optional, Endpoint::Invoke)
        .with(INVOKE_PARAMS)
        .takes(input)
        .returns(
            "Invokes a function with the request body as input. A public function needs no credential.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    on(GET, "/v1/functions/{function}/ws", Optional, Endpoint::FunctionSocket)
        .with(FUNCTION_SOCKET_PARAMS)
        .returns("Opens a WebSocket to a function.", &[(101, socket)]),
    on(POST, "/v1/functions/{function}/enable", DEPLOY, Endpoint::Enable)
        .returns("Enables a disabled function.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/disable", DEPLOY, Endpoint::Disable)
        .with(&[query("discard", "`1` discards the function's events while it is disabled, instead of queueing them.")])
        .returns("Disables a function. Its events are queued until it is enabled.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/rollback", DEPLOY, Endpoint::Rollback)
        .takes(json::<RollbackRequest>)
        .returns("Rolls back by publishing a copy of an earlier version as a new version. With `NAME@VERSION` in the path, the body may be empty.", &[(200, json::<RollbackResponse>)]),
    on(POST, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .with(INVOKE_IN_PARAMS)
        .takes(input)
        .returns(
            "Invokes a function of a namespace with the request body as input. The function can read the HTTP method.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    on(GET, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .returns("Invokes a function of a namespace with empty input, for example from a browser.", &[(200, output)]),
    on(PUT, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    on(PATCH, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    on(DELETE, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    on(GET, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    on(POST, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    on(PUT, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    on(PATCH, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    on(DELETE, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    on(GET, "/{path}", Optional, Endpoint::Site)
        .returns("Serves the namespace's site on `ns-NAMESPACE.DOMAIN` and on its custom domains. For any path that is not an API endpoint, returns a static asset of the function with `site: true`, or else invokes that function.", &[(200, output)]),
    on(POST, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    on(PUT, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    on(PATCH, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    on(DELETE, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    on(GET, "/v1/invocations/{invocation}", Key(&[Scope::Invoke, Scope::Read]), Endpoint::Invocation)
        .returns("Returns the status and result of an asynchronous invocation.", &[(200, json::<InvocationState>)]),
    on(DELETE, "/v1/invocations/{invocation}", Owner, Endpoint::DeleteResult)
        .returns("Deletes the result of an asynchronous invocation. A pending invocation still runs.", &[(200, json::<ResultsDeleted>)]),
    on(POST, "/v1/invocations/{invocation}/cancel", Owner, Endpoint::CancelInvocation)
        .returns("Cancels a delayed invocation. Returns 409 once it is due.", &[(200, json::<InvocationState>)]),
    on(DELETE, "/v1/functions/{function}/results", Owner, Endpoint::DeleteResults)
        .returns("Deletes the results of all asynchronous invocations of a function, also of a deleted one.", &[(200, json::<ResultsDeleted>)]),
    on(GET, "/v1/functions/{function}/triggers", DEPLOY_OR_READ, Endpoint::ListTriggers)
        .returns("Lists the triggers of a function.", &[(200, json::<TriggerList>)]),
    on(POST, "/v1/functions/{function}/triggers", DEPLOY, Endpoint::AddTrigger)
        .takes(json::<AddTriggerRequest>)
        .returns(
            "Adds a pub/sub or cron trigger. Returns 200 if the trigger already exists.",
            &[(201, json::<AddTriggerResponse>), (200, json::<AddTriggerResponse>)],
        ),
    on(DELETE, "/v1/functions/{function}/triggers/{trigger}", DEPLOY, Endpoint::DeleteTrigger)
        .returns("Removes a trigger.", &[(200, json::<Message>)]),
    on(GET, "/v1/queues", READ, Endpoint::Queues)
        .returns("Lists the functions that have queued events or dead letters.", &[(200, json::<QueueList>)]),
    on(GET, "/v1/functions/{function}/dead-letters", READ, Endpoint::DeadLetters)
        .with(DEAD_LETTER_PARAMS)
        .returns("Lists a function's dead letters (events that it failed to handle), newest first.", &[(200, json::<DeadLetterList>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters", Owner, Endpoint::DiscardDeadLetters)
        .returns("Discards all dead letters of a function.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry", Owner, Endpoint::RetryDeadLetters)
        .returns("Retries all dead letters of a function.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry-chosen", Owner, Endpoint::RetryChosenDeadLetters)
        .takes(json::<DeadLetterChoice>)
        .returns("Retries the dead letters that match the filter in the body.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/discard-chosen", Owner, Endpoint::DiscardChosenDeadLetters)
        .takes(json::<DeadLetterChoice>)
        .returns("Discards the dead letters that match the filter in the body.", &[(200, json::<DeadLettersMoved>)]),
    on(GET, "/v1/functions/{function}/dead-letters/{event}", READ, Endpoint::DeadLetter)
        .returns("Returns one dead letter, including the function's input.", &[(200, json::<DeadLetter>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters/{event}", Owner, Endpoint::DiscardDeadLetters)
        .returns("Discards one dead letter.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/{event}/retry", Owner, Endpoint::RetryDeadLetters)
        .returns("Retries one dead letter.", &[(200, json::<DeadLettersMoved>)]),

    on(POST, "/v1/functions/{function}/runs", INVOKE, Endpoint::StartRun)
        .with(&[query("id", "The run's id, unique in the namespace. Default: a generated id.")])
        .takes(json::<Value>)
        .returns(
            "Starts a workflow run with the request body as input. Returns 200 if a run with this id already exists.",
            &[(202, json::<RunStarted>), (200, json::<RunStarted>)],
        ),
    on(GET, "/v1/runs", READ, Endpoint::ListRuns)
        .with(RUN_PARAMS)
        .returns("Lists workflow runs, newest first.", &[(200, json::<RunList>)]),
    on(GET, "/v1/runs/{run}", READ, Endpoint::GetRun)
        .returns("Returns a run with its input, output, steps and pending signals.", &[(200, json::<RunDetails>)]),
    on(DELETE, "/v1/runs/{run}", Owner, Endpoint::DeleteRun)
        .returns("Deletes a finished run before it expires.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/signals/{signal}", INVOKE, Endpoint::SignalRun)
        .takes(json::<Value>)
        .returns("Sends a signal with the optional body as payload. It is kept until a step waits for it.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/cancel", Owner, Endpoint::CancelRun)
        .returns("Cancels a run. Finished steps are not undone.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/retry", Owner, Endpoint::RetryRun)
        .takes(json::<RetryRunRequest>)
        .returns("Continues a failed run, or moves a run to another version. The body is optional.", &[(200, json::<RunRetried>)]),

    on(POST, "/v1/pubsub/publish", Topic(Scope::Publish), Endpoint::Publish)
        .takes(json::<PublishRequest>)
        .returns("Publishes a message. Delivery to the functions that it triggers is at-least-once, even if the node fails.", &[(200, json::<Published>)]),
    on(POST, "/v1/pubsub/publish-batch", PUBLISH, Endpoint::PublishBatch)
        .takes(json::<PublishBatchRequest>)
        .returns("Publishes up to 100 messages in order.", &[(200, json::<PublishedBatch>)]),

    on(GET, "/v1/cache/health", Public, Endpoint::CacheHealth)
        .returns("Reports whether the cache is available.", &[(200, json::<CacheHealth>)]),
    on(POST, "/v1/cache/get", READ, Endpoint::CacheGet)
        .takes(json::<CacheKeyRequest>)
        .returns("Returns a cache entry, or 404 if it does not exist.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/mget", READ, Endpoint::CacheGetMany)
        .takes(json::<CacheKeysRequest>)
        .returns("Returns several cache entries. Missing keys are omitted.", &[(200, json::<CacheResults>)]),
    on(POST, "/v1/cache/put", Owner, Endpoint::CachePut)
        .takes(json::<CachePutRequest>)
        .returns("Sets a cache entry.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/delete", Owner, Endpoint::CacheDelete)
        .takes(json::<CacheKeyRequest>)
        .returns("Deletes a cache entry. Returns 404 if it does not exist.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/incr", Owner, Endpoint::CacheIncr)
        .takes(json::<CacheIncrRequest>)
        .returns("Increments a counter. A missing key counts as 0.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/scan", READ, Endpoint::CacheScan)
        .takes(json::<CacheScanRequest>)
        .returns("Lists the keys of a cache map.", &[(200, json::<CacheKeys>)]),
    on(POST, "/v1/cache/clear", Owner, Endpoint::CacheClear)
        .takes(json::<CacheScanRequest>)
        .returns("Deletes the entries whose keys match, or all entries of a map.", &[(200, json::<CacheCleared>)]),

    on(POST, "/v1/storage/upload", Owner, Endpoint::Upload)
        .takes(form::<UploadForm>)
        .returns("Uploads a file. After the response, the file is readable through any node.", &[(200, json::<Uploaded>)]),
    on(GET, "/v1/storage/get/{cid}", READ, Endpoint::Download)
        .returns("Downloads a file, or the part given by a `Range` header. Returns 304 if `If-None-Match` matches its `ETag`.", &[(200, content), (206, content)]),
    on(GET, "/v1/storage/status/{cid}", READ, Endpoint::FileStatus)
        .returns("Returns a file's metadata and the nodes that store it.", &[(200, json::<FileStatus>)]),
    on(GET, "/v1/storage/files", READ, Endpoint::ListFiles)
        .with(FILE_LIST_PARAMS)
        .returns("Lists the files of the namespace.", &[(200, json::<FileList>)]),
    on(POST, "/v1/storage/pin", Owner, Endpoint::Pin)
        .takes(json::<PinRequest>)
        .returns("Pins a file, which keeps it until it is unpinned.", &[(200, json::<Pinned>)]),
    on(DELETE, "/v1/storage/unpin/{cid}", Owner, Endpoint::Unpin)
        .returns("Removes a file from the namespace.", &[(200, json::<Unpinned>)]),
    on(POST, "/v1/storage/url", Owner, Endpoint::FileUrl)
        .takes(json::<FileUrlRequest>)
        .returns("Creates a signed URL for a file, permanent or expiring, that works without a credential.", &[(200, json::<FileUrl>)]),
    on(GET, "/v1/files/{namespace}/{cid}", AnyCredential, Endpoint::PublicFile)
        .with(PUBLIC_FILE_PARAMS)
        .returns("Downloads a file by its signed URL. Supports `Range` and `ETag`.", &[(200, content), (206, content)]),

    on(GET, "/v1/push/config", Owner, Endpoint::PushConfig)
        .returns("Returns the namespace's push provider settings, without credentials.", &[(200, json::<PushConfig>)]),
    on(PUT, "/v1/push/config", Owner, Endpoint::SetPushConfig)
        .takes(json::<SetPushConfigRequest>)
        .returns("Updates the push settings that are present in the body.", &[(200, json::<PushConfig>)]),
    on(POST, "/v1/push/config", Owner, Endpoint::SetPushConfig)
        .takes(json::<SetPushConfigRequest>)
        .returns("Alias of `PUT /v1/push/config`.", &[(200, json::<PushConfig>)]),
    on(DELETE, "/v1/push/config", Owner, Endpoint::ClearPushConfig)
        .returns("Removes the namespace's push settings, so that the node's defaults apply.", &[(200, json::<PushStatus>)]),
    on(GET, "/v1/push/devices", User, Endpoint::PushDevices)
        .returns("Lists the user's devices.", &[(200, json::<DeviceList>)]),
    on(POST, "/v1/push/devices", User, Endpoint::RegisterDevice)
        .takes(json::<RegisterDeviceRequest>)
        .returns("Registers or updates a device of the user.", &[(200, json::<RegisterDeviceResponse>)]),
    on(DELETE, "/v1/push/devices/{id}", User, Endpoint::DeleteDevice)
        .returns("Unregisters a device of the user.", &[(200, json::<PushStatus>)]),
    on(POST, "/v1/push/send", PUBLISH, Endpoint::SendPush)
        .takes(json::<SendPushRequest>)
        .returns("Sends a push notification to the devices of a user.", &[(200, json::<PushStatus>)]),

    on(GET, "/v1/audit", Policy::OwnerOrAdmin, Endpoint::AuditLog)
        .with(AUDIT_PARAMS)
        .returns("Lists audit records, newest first: those of the key's namespace, or all of them for the operator.", &[(200, json::<AuditPage>)]),

    on(GET, "/v1/namespace/limits", ANY_KEY, Endpoint::OwnLimits)
        .returns("Returns the namespace's limits and their current use, even while it is suspended.", &[(200, json::<LimitList>)]),
    on(GET, "/v1/namespace/rate-limit", ANY_KEY, Endpoint::RequestRateLimit)
        .returns("Returns the namespace's request limit. Only the operator can change it.", &[(200, json::<RequestRateLimit>)]),

    on(GET, "/v1/admin/namespaces", Admin, Endpoint::ListNamespaces)
        .returns("Lists all namespaces.", &[(200, json::<NamespaceList>)]),
    on(GET, "/v1/admin/usage", Admin, Endpoint::Usage)
        .returns("Returns the disk usage of each namespace.", &[(200, json::<UsageList>)]),
    on(GET, "/v1/admin/usage/{month}", Admin, Endpoint::MonthlyUsage)
        .with(USAGE_PARAMS)
        .returns("Reports what namespaces used in a month, including deleted namespaces.", &[(200, json::<UsageReport>)]),
    on(POST, "/v1/admin/namespaces", Admin, Endpoint::CreateNamespace)
        .takes(json::<CreateNamespaceRequest>)
        .returns("Creates a namespace and its first API key.", &[(201, json::<CreateNamespaceResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}", Admin, Endpoint::DeleteNamespace)
        .returns("Deletes a namespace with everything in it.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/pause", Admin, Endpoint::PauseNamespace)
        .returns("Pauses a namespace: schedules, triggers and events stop invoking functions, and events are queued.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/resume", Admin, Endpoint::ResumeNamespace)
        .returns("Resumes a paused namespace, and brings a restored copy online.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/suspend", Admin, Endpoint::SuspendNamespace)
        .returns("Suspends a namespace: stops its requests, WebSockets, events and schedules, and keeps its data.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/unsuspend", Admin, Endpoint::UnsuspendNamespace)
        .returns("Lifts the suspension of a namespace.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/namespaces/{namespace}/limits", Admin, Endpoint::Limits)
        .returns("Returns the limits of a namespace and their current use.", &[(200, json::<LimitList>)]),
    on(PATCH, "/v1/admin/namespaces/{namespace}/limits", Admin, Endpoint::SetLimits)
        .takes(json::<SetLimitsRequest>)
        .returns("Changes limits of a namespace, which override the defaults.", &[(200, json::<LimitList>)]),
    on(GET, "/v1/admin/limits", Admin, Endpoint::Limits)
        .returns("Returns the default limits of namespaces.", &[(200, json::<LimitList>)]),
    on(PATCH, "/v1/admin/limits", Admin, Endpoint::SetLimits)
        .takes(json::<SetLimitsRequest>)
        .returns("Changes default limits. Each applies to every namespace separately.", &[(200, json::<LimitList>)]),
    on(GET, "/v1/admin/namespaces/{namespace}/keys", Admin, Endpoint::ListKeys)
        .returns("Lists the API keys of a namespace, without their secret values.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/keys", Admin, Endpoint::CreateKey)
        .takes(json::<CreateKeyRequest>)
        .returns("Creates an API key. The body is optional.", &[(201, json::<CreateKeyResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}/keys/{id}", Admin, Endpoint::RevokeKey)
        .returns("Revokes an API key.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/tokens", Admin, Endpoint::CreateToken)
        .takes(json::<CreateTokenRequest>)
        .returns("Issues a JWT for an end user of the namespace.", &[(201, json::<TokenResponse>)]),
    on(GET, "/v1/admin/domains", Admin, Endpoint::ListDomains)
        .returns("Lists the custom domains.", &[(200, json::<DomainList>)]),
    on(POST, "/v1/admin/domains", Admin, Endpoint::AddDomain)
        .takes(json::<DomainInfo>)
        .returns("Points a custom domain at the site of a namespace.", &[(200, json::<Message>)]),
    on(DELETE, "/v1/admin/domains/{domain}", Admin, Endpoint::RemoveDomain)
        .returns("Removes a custom domain.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/master-key", Admin, Endpoint::MasterKeyStatus)
        .returns("Reports which master keys are in use.", &[(200, json::<MasterKeyStatus>)]),
    on(POST, "/v1/admin/master-key/rotate", Admin, Endpoint::RotateMasterKey)
        .returns("Rewraps all stored keys with the newest master key.", &[(200, json::<MasterKeyStatus>)]),

    on(GET, "/v1/admin/backup/keys", Admin, Endpoint::BackupKeys)
        .with(&[BACKUP_KEY])
        .returns("Exports the keys that hash API keys, encrypted with the backup key.", &[(200, content)]),
    on(GET, "/v1/admin/backup/platform", Admin, Endpoint::BackupPlatform)
        .returns("Exports the platform's database, which holds usage and the audit log.", &[(200, database)]),
    on(GET, "/v1/admin/backup/modules/{cid}", Admin, Endpoint::BackupModule)
        .returns("Exports the module of a function.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}", Admin, Endpoint::BackupNamespace)
        .with(&[BACKUP_KEY])
        .returns("Exports the functions, secrets and triggers of a namespace as one record.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/database", Admin, Endpoint::BackupDatabase)
        .returns("Exports the database of a namespace, including its queued events.", &[(200, database)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files", Admin, Endpoint::BackupFiles)
        .with(&[AFTER])
        .returns("Lists the files of a namespace.", &[(200, json::<FileList>)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files/{cid}", Admin, Endpoint::BackupFile)
        .returns("Exports a file of a namespace.", &[(200, content)]),
    on(POST, "/v1/admin/restore/keys", Admin, Endpoint::RestoreKeys)
        .with(&[BACKUP_KEY])
        .takes(content)
        .returns("Makes an empty cluster accept the API keys of the cluster that was backed up.", &[(200, json::<RestoredKeys>)]),
    on(POST, "/v1/admin/restore/platform", Admin, Endpoint::RestorePlatform)
        .takes(content)
        .returns("Adds usage and audit records from a backup. Existing records stay unchanged.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/modules", Admin, Endpoint::RestoreModule)
        .takes(content)
        .returns("Uploads the module of a function, which must be restored within an hour.", &[(200, json::<RestoredModule>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}", Admin, Endpoint::RestoreNamespace)
        .with(&[BACKUP_KEY])
        .takes(content)
        .returns("Creates a paused namespace from an exported namespace record.", &[(201, json::<RestoredNamespace>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/transaction", Admin, Endpoint::RestoreTransaction)
        .takes(json::<TransactionRequest>)
        .returns("Like `/v1/rqlite/transaction`, for a namespace that is being restored.", &[(200, json::<Committed>), (409, json::<RolledBack>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/rows", Admin, Endpoint::RestoreRows)
        .takes(content)
        .returns("Restores rows of the platform's own tables, such as queued events and push devices.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/files", Admin, Endpoint::RestoreFile)
        .takes(form::<UploadForm>)
        .returns("Like `/v1/storage/upload`, for a namespace that is being restored.", &[(200, json::<Uploaded>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/done", Admin, Endpoint::EndRestore)
        .returns("Marks the restore as complete. The namespace stays paused.", &[(200, json::<Message>)]),

    on(GET, "/v1/admin/actors", Admin, Endpoint::Actors)
        .returns("Lists the long-lived actors of the node that handles the request.", &[(200, json::<ActorList>)]),

    on(POST, "/v1/admin/console/link", Admin, Endpoint::ConsoleLink)
        .returns("Creates a sign-in link for the web console. Returns 404 except under `orama dev`.", &[(200, json::<ConsoleLink>)]),
    on(GET, "/v1/admin/stats", Admin, Endpoint::ClusterStats)
        .with(CLUSTER_STATS_PARAMS)
        .returns("Returns the traffic and the nodes' load for each minute of the last hour, and the busiest namespaces.", &[(200, json::<ClusterStats>)]),
    on(GET, "/v1/admin/warnings", Admin, Endpoint::Warnings)
        .returns("Lists the cluster's problems, with advice and commands that fix them.", &[(200, json::<WarningList>)]),
    on(GET, "/v1/admin/cluster", Admin, Endpoint::ClusterStatus)
        .returns("Returns the cluster's members and Raft groups.", &[(200, json::<ClusterStatus>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/drain", Admin, Endpoint::DrainNode)
        .with(&[query("undo", "`1` cancels the drain and makes the node active again.")])
        .takes(json::<DrainRequest>)
        .returns("Drains a node: moves work and Raft leadership to other nodes.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/leave", Admin, Endpoint::RemoveNode)
        .returns(
            "Removes a node from the cluster. Returns 202 while its data is still being moved.",
            &[(200, json::<LeaveResponse>), (202, json::<LeaveResponse>)],
        ),
    on(PUT, "/v1/admin/cluster/data-groups", Admin, Endpoint::SetDataGroups)
        .takes(json::<DataGroupsRequest>)
        .returns("Raises the number of data groups. New namespaces then go to the group with the fewest.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/cluster/groups/{group}/transfer", Admin, Endpoint::TransferGroup)
        .takes(json::<TransferRequest>)
        .returns("Transfers the leadership of a Raft group to a node.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Endpoint::GetRegister)
        .returns("Reads a register, a replicated value for testing a cluster's consistency.", &[(200, json::<RegisterValue>)]),
    on(PUT, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Endpoint::SetRegister)
        .takes(json::<RegisterValue>)
        .returns("Writes a register.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/databases", Admin, Endpoint::GroupDatabases)
        .returns("Lists the databases of a data group on every replica.", &[(200, json::<DatabaseList>)]),

    on(POST, "/v1/rqlite/query", DEPLOY_OR_READ, Endpoint::DbQuery)
        .with(CONSISTENCY_PARAMS)
        .takes(json::<SqlQueryRequest>)
        .returns("Runs one read-only SQL statement.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/exec", Owner, Endpoint::DbExec)
        .takes(json::<SqlExecRequest>)
        .returns("Runs one SQL statement that writes.", &[(200, json::<Executed>)]),
    on(POST, "/v1/rqlite/find", READ, Endpoint::DbFind)
        .with(CONSISTENCY_PARAMS)
        .takes(json::<FindRequest>)
        .returns("Returns the rows of a table that match the given column values.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/find-one", READ, Endpoint::DbFindOne)
        .with(CONSISTENCY_PARAMS)
        .takes(json::<FindRequest>)
        .returns("Returns the first row that matches the given column values, as an object.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/select", READ, Endpoint::DbSelect)
        .with(CONSISTENCY_PARAMS)
        .takes(json::<SelectRequest>)
        .returns("Runs a structured `SELECT`. With `one`, returns a single row as an object.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/transaction", DEPLOY, Endpoint::DbTransaction)
        .takes(json::<TransactionRequest>)
        .returns(
            "Runs 1 to 2,000 statements in one transaction. Returns 409 if it was rolled back.",
            &[(200, json::<Committed>), (409, json::<RolledBack>)],
        ),
    on(GET, "/v1/rqlite/schema", READ, Endpoint::DbSchema)
        .with(CONSISTENCY_PARAMS)
        .returns("Lists the tables and views of the database.", &[(200, json::<Tables>)]),
    on(GET, "/v1/rqlite/statements", READ, Endpoint::DbStatements)
        .returns("Lists the SQL statements that have taken the most time since the nodes started.", &[(200, json::<StatementList>)]),
    on(POST, "/v1/rqlite/create-table", Owner, Endpoint::DbCreateTable)
        .takes(json::<CreateTableRequest>)
        .returns("Runs a `CREATE` statement.", &[(201, json::<Done>)]),
    on(POST, "/v1/rqlite/drop-table", Owner, Endpoint::DbDropTable)
        .takes(json::<DropTableRequest>)
        .returns("Drops a table if it exists.", &[(200, json::<Done>)]),
    on(GET, "/v1/rqlite/export", READ, Endpoint::DbExport)
        .returns("Downloads the database as an SQLite file.", &[(200, database)]),
    on(GET, "/v1/rqlite/history", Owner, Endpoint::DbHistory)
        .returns("Lists large changes, schema changes and restores, and how far back the database can be restored.", &[(200, json::<DatabaseHistory>)]),
    on(POST, "/v1/rqlite/history/query", Owner, Endpoint::DbQueryPast)
        .takes(json::<PastQueryRequest>)
        .returns("Runs one read-only SQL statement on the database as of an earlier time.", &[(200, json::<Items>)]),
    on(GET, "/v1/rqlite/history/export", Owner, Endpoint::DbExportPast)
        .with(&[query("at", "Required. The time, with a time zone, such as `2026-01-31T18:00:00Z`.")])
        .returns("Downloads the database as of an earlier time, as an SQLite file.", &[(200, database)]),
    on(POST, "/v1/rqlite/history/preview", Owner, Endpoint::DbRestorePreview)
        .takes(json::<DatabaseRestoreRequest>)
        .returns("Names the tables that a restore would drop, and those that it should perhaps include.", &[(200, json::<DatabaseRestorePreview>)]),
    on(POST, "/v1/rqlite/history/restore", Owner, Endpoint::DbRestore)
        .takes(json::<DatabaseRestoreRequest>)
        .returns("Atomically restores the database, or some of its tables, to an earlier time.", &[(200, json::<DatabaseRestored>)]),
    on(POST, "/v1/rqlite/scrub", Owner, Endpoint::DbScrub)
        .returns("Erases deleted rows from the database, its history, the Raft log and snapshots.", &[(200, json::<DatabaseScrubbed>)]),

    on(GET, "/v1/pubsub/ws", Topic(Scope::Read), Endpoint::Subscribe)
        .with(SUBSCRIBE_PARAMS)
        .returns("Opens a WebSocket that subscribes and publishes to a topic.", &[(101, socket)]),
    on(GET, "/v1/pubsub/topics", READ, Endpoint::Topics)
        .returns("Lists the topics that currently have subscribers.", &[(200, json::<TopicList>)]),
    on(GET, "/v1/pubsub/presence", Topic(Scope::Read), Endpoint::Presence)
        .with(&[query("topic", "The topic.")])
        .returns("Lists the members that are present on a topic.", &[(200, json::<PresenceList>)]),
    on(GET, "/v1/pubsub/allowed", READ, Endpoint::OpenTopics)
        .returns("Lists the topic patterns that end users may access.", &[(200, json::<OpenTopicList>)]),
    on(PUT, "/v1/pubsub/allowed", Owner, Endpoint::OpenTopic)
        .takes(json::<OpenTopic>)
        .returns("Allows end users to access the topics that match a pattern.", &[(200, json::<OpenTopicList>)]),
    on(DELETE, "/v1/pubsub/allowed", Owner, Endpoint::CloseTopic)
        .with(&[query("pattern", "The pattern, exactly as it was allowed.")])
        .returns("Revokes end users' access to a topic pattern and closes their WebSockets on those topics.", &[(200, json::<OpenTopicList>)]),
];
