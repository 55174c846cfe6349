//! The lines of the table.

use orama_proto::Scope;
use orama_proto::api::cache::{
    CacheCleared, CacheDone, CacheEntry, CacheHealth, CacheIncrRequest, CacheKeyRequest, CacheKeys,
    CacheKeysRequest, CachePutRequest, CacheResults, CacheScanRequest,
};
use orama_proto::api::database::{
    Committed, CreateTableRequest, DatabaseList, Done, DropTableRequest, Executed, FindRequest,
    Items, RolledBack, SelectRequest, SqlExecRequest, SqlQueryRequest, StatementList, Tables,
    TransactionRequest,
};
use orama_proto::api::events::{
    AddTriggerRequest, AddTriggerResponse, DeadLetter, DeadLetterChoice, DeadLetterList,
    DeadLettersMoved, InvocationAccepted, InvocationState, PublishBatchRequest, PublishRequest,
    Published, PublishedBatch, TriggerList,
};
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::api::node::{Health, NetworkStatus, PeerList, Status, Version};
use orama_proto::api::people::{
    Challenge, ChallengeRequest, Issuer, IssuerList, LogoutRequest, OpenTopic, OpenTopicList,
    RefreshRequest, VerifyRequest, WalletSession, WalletSettings,
};
use orama_proto::api::push::{
    DeviceList, PushConfig, PushStatus, RegisterDeviceRequest, RegisterDeviceResponse,
    SendPushRequest, SetPushConfigRequest,
};
use orama_proto::api::sites::{DomainInfo, DomainList, PagesStored};
use orama_proto::api::storage::{
    FileList, FileStatus, FileUrl, FileUrlRequest, PinRequest, Pinned, Unpinned, UploadForm,
    Uploaded,
};
use orama_proto::api::{
    ActorList, ClusterStatus, CreateKeyRequest, CreateKeyResponse, CreateNamespaceRequest,
    CreateNamespaceResponse, CreateTokenRequest, DeployForm, DeployResponse, DrainRequest,
    EnabledResponse, FunctionList, KeyList, LeaveResponse, LogsDeleted, LogsPage, LogsResponse,
    MasterKeyStatus, Message, ModuleStored, NamespaceList, PresenceList, PublishTogetherRequest,
    PublishTogetherResponse, RegisterValue, RestoredKeys, RestoredModule, RestoredNamespace,
    RollbackRequest, RollbackResponse, SecretList, SecretResponse, SetSecretRequest, TokenResponse,
    TopicList, TransferRequest, UsageList, VersionList, WhoAmI,
};
use orama_proto::function::FunctionInfo;
use serde_json::Value;

use super::Policy::{self, Admin, AnyCredential, Key, Optional, Owner, Public, Topic, User};
use super::contents::{archive, content, database, form, input, json, module, output, socket};
use super::parameters::{
    AFTER, BACKUP_KEY, CALLS, IF_VERSION, LATER, OF_DEAD_LETTERS, OF_DELETION, OF_FUNCTION_SOCKET,
    OF_INVOKE, OF_LOGS, OF_PUBLIC_FILE, OF_READS, OF_SEARCH, OF_SUBSCRIBE, REPEATABLE, SETTINGS,
    USED,
};
use super::{DELETE, Endpoint, GET, PATCH, POST, PUT, Route, on, query};

const ANY_KEY: Policy = Key(&Scope::ALL);
const DEPLOY: Policy = Key(&[Scope::Deploy]);
const DEPLOY_OR_READ: Policy = Key(&[Scope::Deploy, Scope::Read]);
const PUBLISH: Policy = Key(&[Scope::Publish]);
const READ: Policy = Key(&[Scope::Read]);

/// The first pattern that matches a path decides, so literal segments stand before captures at the same
/// position.
// One route, one glance: the formatter would give each argument a line.
#[rustfmt::skip]
pub(crate) const ROUTES: &[Route] = &[
    on(GET, "/health", Public, Endpoint::Health)
        .returns("The same as `/v1/health`.", &[(200, json::<Health>)]),
    on(GET, "/v1/health", Public, Endpoint::Health)
        .returns("Whether the node serves.", &[(200, json::<Health>)]),
    on(GET, "/v1/version", Public, Endpoint::Version)
        .returns("Which program the node runs.", &[(200, json::<Version>)]),
    on(GET, "/v1/status", Public, Endpoint::Status)
        .returns("Which node answers.", &[(200, json::<Status>)]),
    on(GET, "/v1/network/status", READ, Endpoint::NetworkStatus)
        .returns("Whether the node has contact to its cluster.", &[(200, json::<NetworkStatus>)]),
    on(GET, "/v1/network/peers", READ, Endpoint::Peers)
        .returns("The nodes that it has links to.", &[(200, json::<PeerList>)]),
    on(GET, "/v1/openapi.json", Public, Endpoint::OpenApi)
        .returns("This reference as an OpenAPI document.", &[(200, json::<Value>)]),
    on(GET, "/v1/auth/jwks", Public, Endpoint::Jwks)
        .returns("The keys that verify tokens, as a JSON Web Key Set.", &[(200, json::<Value>)]),
    on(GET, "/.well-known/jwks.json", Public, Endpoint::Jwks)
        .returns("The same as `/v1/auth/jwks`.", &[(200, json::<Value>)]),
    on(GET, "/v1/auth/whoami", AnyCredential, Endpoint::WhoAmI)
        .returns("Who the credential is.", &[(200, json::<WhoAmI>)]),
    on(POST, "/v1/auth/token", ANY_KEY, Endpoint::IssueToken)
        .returns("A token of 15 minutes that stands for the API key.", &[(200, json::<TokenResponse>)]),
    on(POST, "/v1/auth/tokens", Owner, Endpoint::IssueUsersToken)
        .takes(json::<CreateTokenRequest>)
        .returns("A token for an end user, for back ends that know who that is.", &[(201, json::<TokenResponse>)]),
    on(POST, "/v1/auth/challenge", Public, Endpoint::Challenge)
        .takes(json::<ChallengeRequest>)
        .returns("What a wallet signs to sign in, if the namespace has turned wallets on.", &[(200, json::<Challenge>)]),
    on(POST, "/v1/auth/verify", Public, Endpoint::SignIn)
        .takes(json::<VerifyRequest>)
        .returns("Checks the signature of a wallet, and begins a session.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/api-key", Public, Endpoint::SignIn)
        .takes(json::<VerifyRequest>)
        .returns("The same as `/v1/auth/verify`.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/refresh", Public, Endpoint::RefreshSession)
        .takes(json::<RefreshRequest>)
        .returns("The next tokens of a wallet's session.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/logout", AnyCredential, Endpoint::LogOut)
        .takes(json::<LogoutRequest>)
        .returns("Ends a session of a wallet, or all of them.", &[(200, json::<Done>)]),
    on(GET, "/v1/auth/wallets", READ, Endpoint::WalletSettings)
        .returns("Whether people sign in with wallets.", &[(200, json::<WalletSettings>)]),
    on(PUT, "/v1/auth/wallets", Owner, Endpoint::SetWalletSettings)
        .takes(json::<WalletSettings>)
        .returns("Turns that on or off.", &[(200, json::<WalletSettings>)]),
    on(GET, "/v1/auth/issuers", READ, Endpoint::ListIssuers)
        .returns("The other services whose tokens the namespace accepts.", &[(200, json::<IssuerList>)]),
    on(PUT, "/v1/auth/issuers", Owner, Endpoint::PutIssuer)
        .takes(json::<Issuer>)
        .returns("Adds one, or replaces that of the same name.", &[(200, json::<IssuerList>)]),
    on(DELETE, "/v1/auth/issuers/{issuer}", Owner, Endpoint::DeleteIssuer)
        .returns("Removes one.", &[(200, json::<IssuerList>)]),

    on(GET, "/v1/functions", DEPLOY_OR_READ, Endpoint::ListFunctions)
        .with(&[CALLS])
        .returns("The functions of the namespace.", &[(200, json::<FunctionList>)]),
    on(POST, "/v1/functions", DEPLOY, Endpoint::Deploy)
        .with(&[IF_VERSION])
        .takes(form::<DeployForm>)
        .returns("Deploys a module as a new version of a function.", &[(201, json::<DeployResponse>)]),
    on(GET, "/v1/functions/secrets", Owner, Endpoint::ListSecrets)
        .with(&[USED])
        .returns("The names of the namespace's secrets.", &[(200, json::<SecretList>)]),
    on(PUT, "/v1/functions/secrets", Owner, Endpoint::SetSecret)
        .takes(json::<SetSecretRequest>)
        .returns("Sets a secret. Its value is never answered.", &[(200, json::<SecretResponse>)]),
    on(DELETE, "/v1/functions/secrets/{secret}", Owner, Endpoint::DeleteSecret)
        .returns("Deletes a secret.", &[(200, json::<SecretResponse>)]),
    on(GET, "/v1/functions/{function}", DEPLOY_OR_READ, Endpoint::GetFunction)
        .with(&[SETTINGS])
        .returns("A function, or one version of it.", &[(200, json::<FunctionInfo>)]),
    on(DELETE, "/v1/functions/{function}", Owner, Endpoint::DeleteFunction)
        .returns("Deletes a function, or one version of it.", &[(200, json::<Message>)]),
    on(GET, "/v1/functions/{function}/module", READ, Endpoint::GetModule)
        .returns("The module of a function, or of one version of it.", &[(200, module)]),
    on(GET, "/v1/functions/{function}/pages", READ, Endpoint::GetPages)
        .returns("The archive with the static pages of a function, or of one version of it.", &[(200, archive)]),
    on(GET, "/v1/functions/{function}/versions", DEPLOY_OR_READ, Endpoint::Versions)
        .with(&[SETTINGS])
        .returns("All versions of a function.", &[(200, json::<VersionList>)]),
    on(GET, "/v1/functions/{function}/logs", READ, Endpoint::Logs)
        .with(OF_LOGS)
        .returns("Invocations of a function and what they logged.", &[(200, json::<LogsResponse>)]),
    on(POST, "/v1/modules", DEPLOY, Endpoint::StoreModule)
        .takes(module)
        .returns("Stores a module for `/v1/deployments`. Without a function that has it, it is deleted after an hour.", &[(201, json::<ModuleStored>)]),
    on(POST, "/v1/pages", DEPLOY, Endpoint::StorePages)
        .takes(archive)
        .returns("The same for an archive of static pages.", &[(201, json::<PagesStored>)]),
    on(POST, "/v1/deployments", DEPLOY, Endpoint::PublishTogether)
        .takes(json::<PublishTogetherRequest>)
        .returns("Publishes versions of several functions at the same moment: all, or none.", &[(200, json::<PublishTogetherResponse>)]),
    on(POST, "/v1/host-calls", Owner, Endpoint::HostCall)
        .takes(json::<HostCall>)
        .returns("Calls a host function of database, cache, files, messages or people, for `go test` and `cargo test`.", &[(200, json::<HostAnswer>)]),
    on(GET, "/v1/logs", READ, Endpoint::SearchLogs)
        .with(OF_SEARCH)
        .returns("Invocations of all functions of the namespace.", &[(200, json::<LogsPage>)]),
    on(DELETE, "/v1/logs", Owner, Endpoint::DeleteLogs)
        .with(OF_DELETION)
        .returns("Deletes the records of invocations.", &[(200, json::<LogsDeleted>)]),
    on(POST, "/v1/functions/{function}/invoke", Optional, Endpoint::Invoke)
        .with(OF_INVOKE)
        .takes(input)
        .returns(
            "Runs a function on the body. A public one needs no credential.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    on(GET, "/v1/functions/{function}/ws", Optional, Endpoint::FunctionSocket)
        .with(OF_FUNCTION_SOCKET)
        .returns("Opens a WebSocket to a function.", &[(101, socket)]),
    on(POST, "/v1/functions/{function}/enable", DEPLOY, Endpoint::Enable)
        .returns("Lets a disabled function be invoked again.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/disable", DEPLOY, Endpoint::Disable)
        .with(&[query("discard", "1 throws away its events until it is enabled, in place of letting them wait.")])
        .returns("Keeps a function from being invoked. Its events wait.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/rollback", DEPLOY, Endpoint::Rollback)
        .takes(json::<RollbackRequest>)
        .returns("Makes a new version that is a copy of an earlier one.", &[(200, json::<RollbackResponse>)]),
    on(POST, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .with(&[LATER, REPEATABLE])
        .takes(input)
        .returns(
            "Runs a function of a namespace on the body.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    on(GET, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .returns("Runs a function of a namespace on nothing: a page for browsers.", &[(200, output)]),
    on(PUT, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same for functions that read the method.", &[(200, output)]),
    on(PATCH, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(DELETE, "/v1/invoke/{namespace}/{function}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(GET, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .returns("Runs a function that reads the path behind its name.", &[(200, output)]),
    on(POST, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(PUT, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(PATCH, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(DELETE, "/v1/invoke/{namespace}/{function}/{path}", Optional, Endpoint::InvokeIn)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(GET, "/{path}", Optional, Endpoint::Site)
        .returns("On the host `ns-NAMESPACE.DOMAIN` and on its domains: a page of the function that has `site: true`, or else its answer, for any path that is no endpoint of this page.", &[(200, output)]),
    on(POST, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(PUT, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(PATCH, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(DELETE, "/{path}", Optional, Endpoint::Site)
        .takes(input)
        .returns("The same.", &[(200, output)]),
    on(GET, "/v1/invocations/{invocation}", Key(&[Scope::Invoke, Scope::Read]), Endpoint::Invocation)
        .returns("What became of an invocation that nobody waited for.", &[(200, json::<InvocationState>)]),
    on(GET, "/v1/functions/{function}/triggers", DEPLOY_OR_READ, Endpoint::ListTriggers)
        .returns("What starts a function besides its callers.", &[(200, json::<TriggerList>)]),
    on(POST, "/v1/functions/{function}/triggers", DEPLOY, Endpoint::AddTrigger)
        .takes(json::<AddTriggerRequest>)
        .returns(
            "Has a topic or a schedule start a function; 200 when it does already.",
            &[(201, json::<AddTriggerResponse>), (200, json::<AddTriggerResponse>)],
        ),
    on(DELETE, "/v1/functions/{function}/triggers/{trigger}", DEPLOY, Endpoint::DeleteTrigger)
        .returns("Removes a trigger.", &[(200, json::<Message>)]),
    on(GET, "/v1/functions/{function}/dead-letters", READ, Endpoint::DeadLetters)
        .with(OF_DEAD_LETTERS)
        .returns("Events that a function failed to handle, newest first.", &[(200, json::<DeadLetterList>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters", Owner, Endpoint::DiscardDeadLetters)
        .returns("Discards all of them.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry", Owner, Endpoint::RetryDeadLetters)
        .returns("Gives the function all of them again.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry-chosen", Owner, Endpoint::RetryChosenDeadLetters)
        .takes(json::<DeadLetterChoice>)
        .returns("Gives the function those again that the body chooses.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/discard-chosen", Owner, Endpoint::DiscardChosenDeadLetters)
        .takes(json::<DeadLetterChoice>)
        .returns("Discards those that the body chooses.", &[(200, json::<DeadLettersMoved>)]),
    on(GET, "/v1/functions/{function}/dead-letters/{event}", READ, Endpoint::DeadLetter)
        .returns("One of them, with what the function got.", &[(200, json::<DeadLetter>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters/{event}", Owner, Endpoint::DiscardDeadLetters)
        .returns("Discards one.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/{event}/retry", Owner, Endpoint::RetryDeadLetters)
        .returns("Gives the function one again.", &[(200, json::<DeadLettersMoved>)]),

    on(POST, "/v1/pubsub/publish", Topic(Scope::Publish), Endpoint::Publish)
        .takes(json::<PublishRequest>)
        .returns("Publishes a message. Functions that it starts will get it, whatever happens to the node.", &[(200, json::<Published>)]),
    on(POST, "/v1/pubsub/publish-batch", PUBLISH, Endpoint::PublishBatch)
        .takes(json::<PublishBatchRequest>)
        .returns("Publishes up to 100 messages in their order.", &[(200, json::<PublishedBatch>)]),

    on(GET, "/v1/cache/health", Public, Endpoint::CacheHealth)
        .returns("Whether there is a cache.", &[(200, json::<CacheHealth>)]),
    on(POST, "/v1/cache/get", READ, Endpoint::CacheGet)
        .takes(json::<CacheKeyRequest>)
        .returns("An entry; 404 when it is not there.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/mget", READ, Endpoint::CacheGetMany)
        .takes(json::<CacheKeysRequest>)
        .returns("Those of several entries that are there.", &[(200, json::<CacheResults>)]),
    on(POST, "/v1/cache/put", Owner, Endpoint::CachePut)
        .takes(json::<CachePutRequest>)
        .returns("Sets an entry.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/delete", Owner, Endpoint::CacheDelete)
        .takes(json::<CacheKeyRequest>)
        .returns("Removes an entry; 404 when it is not there.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/incr", Owner, Endpoint::CacheIncr)
        .takes(json::<CacheIncrRequest>)
        .returns("Adds to a number. One that is missing counts as 0.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/scan", READ, Endpoint::CacheScan)
        .takes(json::<CacheScanRequest>)
        .returns("The keys of a map.", &[(200, json::<CacheKeys>)]),
    on(POST, "/v1/cache/clear", Owner, Endpoint::CacheClear)
        .takes(json::<CacheScanRequest>)
        .returns("Removes the entries whose keys match, or all of a map.", &[(200, json::<CacheCleared>)]),

    on(POST, "/v1/storage/upload", Owner, Endpoint::Upload)
        .takes(form::<UploadForm>)
        .returns("Stores a file. It can be read through any node when this answers.", &[(200, json::<Uploaded>)]),
    on(GET, "/v1/storage/get/{cid}", READ, Endpoint::Download)
        .returns("A file, or the part that a `Range` header asks for; 304 when `If-None-Match` has its `ETag`.", &[(200, content), (206, content)]),
    on(GET, "/v1/storage/status/{cid}", READ, Endpoint::FileStatus)
        .returns("What is known of a file, and which nodes have it.", &[(200, json::<FileStatus>)]),
    on(GET, "/v1/storage/files", READ, Endpoint::ListFiles)
        .with(&[AFTER, USED])
        .returns("The files of the namespace.", &[(200, json::<FileList>)]),
    on(POST, "/v1/storage/pin", Owner, Endpoint::Pin)
        .takes(json::<PinRequest>)
        .returns("Keeps a file until it is unpinned.", &[(200, json::<Pinned>)]),
    on(DELETE, "/v1/storage/unpin/{cid}", Owner, Endpoint::Unpin)
        .returns("Removes a file from the namespace.", &[(200, json::<Unpinned>)]),
    on(POST, "/v1/storage/url", Owner, Endpoint::FileUrl)
        .takes(json::<FileUrlRequest>)
        .returns("An address at which everybody can read a file, for ever or for a while.", &[(200, json::<FileUrl>)]),
    on(GET, "/v1/files/{namespace}/{cid}", AnyCredential, Endpoint::PublicFile)
        .with(OF_PUBLIC_FILE)
        .returns("A file at such an address, with `Range` and `ETag` as above.", &[(200, content), (206, content)]),

    on(GET, "/v1/push/config", Owner, Endpoint::PushConfig)
        .returns("Which push services the namespace uses. Credentials are never answered.", &[(200, json::<PushConfig>)]),
    on(PUT, "/v1/push/config", Owner, Endpoint::SetPushConfig)
        .takes(json::<SetPushConfigRequest>)
        .returns("Changes the fields that are given.", &[(200, json::<PushConfig>)]),
    on(POST, "/v1/push/config", Owner, Endpoint::SetPushConfig)
        .takes(json::<SetPushConfigRequest>)
        .returns("The same as PUT.", &[(200, json::<PushConfig>)]),
    on(DELETE, "/v1/push/config", Owner, Endpoint::ClearPushConfig)
        .returns("Removes all settings; the node's own count again.", &[(200, json::<PushStatus>)]),
    on(GET, "/v1/push/devices", User, Endpoint::PushDevices)
        .returns("The user's devices.", &[(200, json::<DeviceList>)]),
    on(POST, "/v1/push/devices", User, Endpoint::RegisterDevice)
        .takes(json::<RegisterDeviceRequest>)
        .returns("Registers a device of the user, or changes it.", &[(200, json::<RegisterDeviceResponse>)]),
    on(DELETE, "/v1/push/devices/{id}", User, Endpoint::DeleteDevice)
        .returns("Forgets a device of the user.", &[(200, json::<PushStatus>)]),
    on(POST, "/v1/push/send", PUBLISH, Endpoint::SendPush)
        .takes(json::<SendPushRequest>)
        .returns("Sends a notification to the devices of a user.", &[(200, json::<PushStatus>)]),

    on(GET, "/v1/admin/namespaces", Admin, Endpoint::ListNamespaces)
        .returns("All namespaces.", &[(200, json::<NamespaceList>)]),
    on(GET, "/v1/admin/usage", Admin, Endpoint::Usage)
        .returns("What each namespace takes on the disk.", &[(200, json::<UsageList>)]),
    on(POST, "/v1/admin/namespaces", Admin, Endpoint::CreateNamespace)
        .takes(json::<CreateNamespaceRequest>)
        .returns("Makes a namespace and its first API key.", &[(201, json::<CreateNamespaceResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}", Admin, Endpoint::DeleteNamespace)
        .returns("Deletes a namespace with everything in it.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/pause", Admin, Endpoint::PauseNamespace)
        .returns("Keeps schedules, triggers and events from starting functions; events wait.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/resume", Admin, Endpoint::ResumeNamespace)
        .returns("Lets them start functions again.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/namespaces/{namespace}/keys", Admin, Endpoint::ListKeys)
        .returns("The API keys of a namespace, without the keys themselves.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/keys", Admin, Endpoint::CreateKey)
        .takes(json::<CreateKeyRequest>)
        .returns("Makes an API key. The body may be left out.", &[(201, json::<CreateKeyResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}/keys/{id}", Admin, Endpoint::RevokeKey)
        .returns("Revokes an API key.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/tokens", Admin, Endpoint::CreateToken)
        .takes(json::<CreateTokenRequest>)
        .returns("Makes a token for an end user of the namespace.", &[(201, json::<TokenResponse>)]),
    on(GET, "/v1/admin/domains", Admin, Endpoint::ListDomains)
        .returns("The domains that lead to sites.", &[(200, json::<DomainList>)]),
    on(POST, "/v1/admin/domains", Admin, Endpoint::AddDomain)
        .takes(json::<DomainInfo>)
        .returns("Leads a domain to the site of a namespace.", &[(200, json::<Message>)]),
    on(DELETE, "/v1/admin/domains/{domain}", Admin, Endpoint::RemoveDomain)
        .returns("Removes a domain.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/master-key", Admin, Endpoint::MasterKeyStatus)
        .returns("Which master keys are in use.", &[(200, json::<MasterKeyStatus>)]),
    on(POST, "/v1/admin/master-key/rotate", Admin, Endpoint::RotateMasterKey)
        .returns("Wraps everything under the newest master key.", &[(200, json::<MasterKeyStatus>)]),

    on(GET, "/v1/admin/backup/keys", Admin, Endpoint::BackupKeys)
        .with(&[BACKUP_KEY])
        .returns("The keys under which API keys are hashed, wrapped by the backup's key.", &[(200, content)]),
    on(GET, "/v1/admin/backup/modules/{cid}", Admin, Endpoint::BackupModule)
        .returns("The module of a function.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}", Admin, Endpoint::BackupNamespace)
        .with(&[BACKUP_KEY])
        .returns("Functions, secrets and triggers of a namespace, as one record.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/database", Admin, Endpoint::BackupDatabase)
        .returns("The whole database with the events that wait in it.", &[(200, database)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files", Admin, Endpoint::BackupFiles)
        .with(&[AFTER])
        .returns("The files of a namespace.", &[(200, json::<FileList>)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files/{cid}", Admin, Endpoint::BackupFile)
        .returns("A file of a namespace.", &[(200, content)]),
    on(POST, "/v1/admin/restore/keys", Admin, Endpoint::RestoreKeys)
        .with(&[BACKUP_KEY])
        .takes(content)
        .returns("Has an empty cluster accept the API keys of the one that was backed up.", &[(200, json::<RestoredKeys>)]),
    on(POST, "/v1/admin/restore/modules", Admin, Endpoint::RestoreModule)
        .takes(content)
        .returns("Stores the module of a function that will be restored within the hour.", &[(200, json::<RestoredModule>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}", Admin, Endpoint::RestoreNamespace)
        .with(&[BACKUP_KEY])
        .takes(content)
        .returns("Makes a namespace of such a record; it is paused.", &[(201, json::<RestoredNamespace>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/transaction", Admin, Endpoint::RestoreTransaction)
        .takes(json::<TransactionRequest>)
        .returns("`/v1/rqlite/transaction` in a namespace that is being restored.", &[(200, json::<Committed>), (409, json::<RolledBack>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/rows", Admin, Endpoint::RestoreRows)
        .takes(content)
        .returns("Writes events, devices and the like.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/files", Admin, Endpoint::RestoreFile)
        .takes(form::<UploadForm>)
        .returns("`/v1/storage/upload` in a namespace that is being restored.", &[(200, json::<Uploaded>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/done", Admin, Endpoint::EndRestore)
        .returns("Says that everything is there. The namespace stays paused.", &[(200, json::<Message>)]),

    on(GET, "/v1/admin/actors", Admin, Endpoint::Actors)
        .returns("The long-lived actors of the node that answers.", &[(200, json::<ActorList>)]),

    on(GET, "/v1/admin/cluster", Admin, Endpoint::ClusterStatus)
        .returns("The members of the cluster and its groups.", &[(200, json::<ClusterStatus>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/drain", Admin, Endpoint::DrainNode)
        .with(&[query("undo", "1 makes the node active again.")])
        .takes(json::<DrainRequest>)
        .returns("Moves work and leaderships away from a node.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/leave", Admin, Endpoint::RemoveNode)
        .returns(
            "Removes a node; 202 when the cluster still moves its data away.",
            &[(200, json::<LeaveResponse>), (202, json::<LeaveResponse>)],
        ),
    on(POST, "/v1/admin/cluster/groups/{group}/transfer", Admin, Endpoint::TransferGroup)
        .takes(json::<TransferRequest>)
        .returns("Makes a node the leader of a group.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Endpoint::GetRegister)
        .returns("A register, for checking a cluster.", &[(200, json::<RegisterValue>)]),
    on(PUT, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Endpoint::SetRegister)
        .takes(json::<RegisterValue>)
        .returns("Sets a register.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/databases", Admin, Endpoint::GroupDatabases)
        .returns("The databases of a data group on every replica.", &[(200, json::<DatabaseList>)]),

    on(POST, "/v1/rqlite/query", DEPLOY_OR_READ, Endpoint::DbQuery)
        .with(OF_READS)
        .takes(json::<SqlQueryRequest>)
        .returns("Runs one statement that reads.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/exec", Owner, Endpoint::DbExec)
        .takes(json::<SqlExecRequest>)
        .returns("Runs one statement that writes.", &[(200, json::<Executed>)]),
    on(POST, "/v1/rqlite/find", READ, Endpoint::DbFind)
        .with(OF_READS)
        .takes(json::<FindRequest>)
        .returns("Rows of a table by the values of columns.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/find-one", READ, Endpoint::DbFindOne)
        .with(OF_READS)
        .takes(json::<FindRequest>)
        .returns("The first such row, as an object.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/select", READ, Endpoint::DbSelect)
        .with(OF_READS)
        .takes(json::<SelectRequest>)
        .returns("Rows by a request in parts; with `one` the row itself.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/transaction", DEPLOY, Endpoint::DbTransaction)
        .takes(json::<TransactionRequest>)
        .returns(
            "Runs 1 to 2,000 statements, all or none; 409 when they were rolled back.",
            &[(200, json::<Committed>), (409, json::<RolledBack>)],
        ),
    on(GET, "/v1/rqlite/schema", READ, Endpoint::DbSchema)
        .with(OF_READS)
        .returns("The tables and views of the database.", &[(200, json::<Tables>)]),
    on(GET, "/v1/rqlite/statements", READ, Endpoint::DbStatements)
        .returns("The statements that took most time since the nodes were started.", &[(200, json::<StatementList>)]),
    on(POST, "/v1/rqlite/create-table", Owner, Endpoint::DbCreateTable)
        .takes(json::<CreateTableRequest>)
        .returns("Runs a `CREATE` statement.", &[(201, json::<Done>)]),
    on(POST, "/v1/rqlite/drop-table", Owner, Endpoint::DbDropTable)
        .takes(json::<DropTableRequest>)
        .returns("Drops a table, if it is there.", &[(200, json::<Done>)]),
    on(GET, "/v1/rqlite/export", READ, Endpoint::DbExport)
        .returns("The whole database as a file.", &[(200, database)]),

    on(GET, "/v1/pubsub/ws", Topic(Scope::Read), Endpoint::Subscribe)
        .with(OF_SUBSCRIBE)
        .returns("Opens a WebSocket that hears a topic and publishes to it.", &[(101, socket)]),
    on(GET, "/v1/pubsub/topics", READ, Endpoint::Topics)
        .returns("The topics that somebody subscribes to now.", &[(200, json::<TopicList>)]),
    on(GET, "/v1/pubsub/presence", Topic(Scope::Read), Endpoint::Presence)
        .with(&[query("topic", "The topic.")])
        .returns("Who is present on a topic.", &[(200, json::<PresenceList>)]),
    on(GET, "/v1/pubsub/allowed", READ, Endpoint::OpenTopics)
        .returns("The topics that are open to people.", &[(200, json::<OpenTopicList>)]),
    on(PUT, "/v1/pubsub/allowed", Owner, Endpoint::OpenTopic)
        .takes(json::<OpenTopic>)
        .returns("Opens topics to people.", &[(200, json::<OpenTopicList>)]),
    on(DELETE, "/v1/pubsub/allowed", Owner, Endpoint::CloseTopic)
        .with(&[query("pattern", "The pattern, as it was opened.")])
        .returns("Closes them again, and the sockets that people have to them.", &[(200, json::<OpenTopicList>)]),
];
