//! Routes for deploying and managing functions and their secrets.

use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::api::sites::{PagesPieces, PagesStored};
use orama_proto::api::{
    DeployForm, DeployResponse, EnabledResponse, FunctionList, Message, ModuleStored,
    PublishTogetherRequest, PublishTogetherResponse, RollbackRequest, RollbackResponse, SecretList,
    SecretResponse, SetSecretRequest, VersionList,
};
use orama_proto::function::FunctionInfo;

use super::*;
use parameters::USED;
use parameters::functions::{
    ALL_VERSIONS, CALLS, DISCARD, IF_VERSION, PURGE, REVISIONS, SETTINGS, SIZES, URLS,
};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/functions", DEPLOY_OR_READ, Audit::Read, LimitClass::Management)
        .calls("ListFunctions", handler!(|api, call| api.list_functions(&call).await))
        .with(&[&CALLS, &URLS, &ALL_VERSIONS])
        .returns("Lists the functions of the namespace.", &[(200, json::<FunctionList>)]),
    on(POST, "/v1/functions", DEPLOY, Audit::Change("function.deploy"), LimitClass::Management)
        .calls("Deploy", handler!(|api, call| api.deploy(call).await))
        .with(&[&IF_VERSION, &URLS])
        .takes(form::<DeployForm>)
        .returns("Deploys a module as a new version of a function.", &[(201, json::<DeployResponse>)]),
    // These must precede `/v1/functions/{function}`, which also matches their paths.
    on(GET, "/v1/functions/secrets", Owner, Audit::Read, LimitClass::Management)
        .calls("ListSecrets", handler!(|api, call| api.list_secrets(&call).await))
        .with(&[&USED, &REVISIONS])
        .returns("Lists the names of the namespace's secrets.", &[(200, json::<SecretList>)]),
    on(PUT, "/v1/functions/secrets", Owner, Audit::Change("secret.set"), LimitClass::Management)
        .calls("SetSecret", handler!(|api, call| api.set_secret(call).await))
        .takes(json::<SetSecretRequest>)
        .returns("Sets a secret. The API never returns its value.", &[(200, json::<SecretResponse>)]),
    on(DELETE, "/v1/functions/secrets/{secret}", Owner, Audit::Change("secret.delete"), LimitClass::Management)
        .calls("DeleteSecret", handler!(|api, call| api.delete_secret(&call).await))
        .returns("Deletes a secret.", &[(200, json::<SecretResponse>)]),
    on(GET, "/v1/functions/{function}", DEPLOY_OR_READ, Audit::Read, LimitClass::Management)
        .calls("GetFunction", handler!(|api, call| api.get_function(&call).await))
        .with(&[&SETTINGS, &URLS])
        .returns("Returns a function, or with `NAME@N` one version of it.", &[(200, json::<FunctionInfo>)]),
    on(DELETE, "/v1/functions/{function}", Owner, Audit::Change("function.delete"), LimitClass::Management)
        .calls("DeleteFunction", handler!(|api, call| api.delete_function(&call).await))
        .with(&[&IF_VERSION, &PURGE])
        .returns("Deletes a function, or with `NAME@N` one version of it.", &[(200, json::<Message>)]),
    on(GET, "/v1/functions/{function}/module", READ, Audit::Read, LimitClass::Standard)
        .calls("GetModule", handler!(|api, call| api.get_module(&call).await))
        .returns("Downloads the WebAssembly module of a function, or of one version of it.", &[(200, module)]),
    on(GET, "/v1/functions/{function}/pages", READ, Audit::Read, LimitClass::Standard)
        .calls("GetPages", handler!(|api, call| api.download_assets(&call).await))
        .returns("Downloads the static asset archive of a function, or of one version of it.", &[(200, archive)]),
    on(GET, "/v1/functions/{function}/pages/pieces", DEPLOY, Audit::Read, LimitClass::Management)
        .calls("GetPagesPieces", handler!(|api, call| api.asset_pieces(&call).await))
        .returns("Lists the hashes of a function's static assets, with which the CLI uploads only changed files.", &[(200, json::<PagesPieces>)]),
    on(GET, "/v1/functions/{function}/versions", DEPLOY_OR_READ, Audit::Read, LimitClass::Management)
        .calls("Versions", handler!(|api, call| api.versions(&call).await))
        .with(&[&SETTINGS, &SIZES])
        .returns("Lists all versions of a function.", &[(200, json::<VersionList>)]),
    on(POST, "/v1/modules", DEPLOY, UNPUBLISHED, LimitClass::Management)
        .calls("StoreModule", handler!(|api, call| api.store_module(call).await))
        .takes(module)
        .returns("Uploads a module for `/v1/deployments`. It is deleted after an hour if no function uses it.", &[(201, json::<ModuleStored>)]),
    on(POST, "/v1/pages", DEPLOY, UNPUBLISHED, LimitClass::Management)
        .calls("StorePages", handler!(|api, call| api.upload_assets(call).await))
        .takes(archive)
        .returns("Uploads a static asset archive for `/v1/deployments`. It is deleted after an hour if no function uses it.", &[(201, json::<PagesStored>)]),
    on(POST, "/v1/deployments", DEPLOY, Audit::Change("function.deploy"), LimitClass::Management)
        .calls("PublishTogether", handler!(|api, call| api.deploy_atomically(call).await))
        .with(&[&URLS])
        .takes(json::<PublishTogetherRequest>)
        .returns("Publishes new versions of several functions atomically.", &[(200, json::<PublishTogetherResponse>)]),
    on(POST, "/v1/host-calls", Owner, APPLICATION, LimitClass::Sql)
        .calls("HostCall", handler!(|api, call| api.host_call(call).await))
        .takes(json::<HostCall>)
        .returns("Calls a database, cache, file storage, pub/sub or authentication host function, for `go test` and `cargo test`.", &[(200, json::<HostAnswer>)]),
    on(POST, "/v1/functions/{function}/enable", DEPLOY, Audit::Change("function.enable"), LimitClass::Management)
        .calls("Enable", handler!(|api, call| api.set_enabled(&call, true).await))
        .returns("Enables a disabled function.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/disable", DEPLOY, Audit::Change("function.disable"), LimitClass::Management)
        .calls("Disable", handler!(|api, call| api.set_enabled(&call, false).await))
        .with(&[&DISCARD])
        .returns("Disables a function. Its events are queued until it is enabled.", &[(200, json::<EnabledResponse>)]),
    on(POST, "/v1/functions/{function}/rollback", DEPLOY, Audit::Change("function.rollback"), LimitClass::Management)
        .calls("Rollback", handler!(|api, call| api.rollback(call).await))
        .takes(json::<RollbackRequest>)
        .returns("Rolls back by publishing a copy of an earlier version as a new version. With `NAME@VERSION` in the path, the body may be empty.", &[(200, json::<RollbackResponse>)]),
];
