//! The route table, with one file per feature. A row is the only declaration of a route:
//!
//! ```text
//! on(METHOD, "/path", policy, audit action, limit class)
//!     .calls("OperationId", handler)
//!     .returns("Summary.", responses)
//! ```
//!
//! The tables skip rustfmt, which would put each argument on its own line.

/// Turns an expression, which may await, into a [`Handler`](crate::gateway::routes::Handler).
macro_rules! handler {
    (|$api:pat_param, $call:pat_param| $response:expr) => {
        |$api, $call| Box::pin(async move { $response })
    };
}

mod auth;
mod backup;
mod cache;
mod cluster;
mod database;
mod durable_objects;
mod events;
mod functions;
mod invoke;
mod keys;
mod namespaces;
mod node;
mod operators;
mod pubsub;
mod push;
mod reports;
mod storage;
mod workflows;

use std::sync::LazyLock;

use orama_proto::Scope;
use orama_proto::credentials::OperatorScope;

use super::parameters;
use crate::gateway::audit::Audit;
use crate::gateway::policy::Policy::{
    self, Admin, AnyCredential, Key, Optional, Owner, OwnerOrAdmin, Public, Topic, User,
};
use crate::gateway::routes::contents::{
    archive, content, database, form, input, json, module, output, socket,
};
use crate::gateway::routes::{DELETE, GET, LimitClass, PATCH, POST, PUT, Route, RouteKind, on};

const ANY_KEY: Policy = Key(&Scope::ALL);
const DEPLOY: Policy = Key(&[Scope::Deploy]);
const DEPLOY_OR_READ: Policy = Key(&[Scope::Deploy, Scope::Read]);
const INVOKE: Policy = Key(&[Scope::Invoke]);
const OWNER_OR_KEYS: Policy = Key(&[Scope::Admin, Scope::Keys]);
const PUBLISH: Policy = Key(&[Scope::Publish]);
const READ: Policy = Key(&[Scope::Read]);
const OPERATOR_BACKUP: Policy = Policy::Operator(&[OperatorScope::Backup]);
const OPERATOR_READ: Policy = Policy::Operator(&[OperatorScope::Read]);
const OPERATOR_READ_OR_BACKUP: Policy =
    Policy::Operator(&[OperatorScope::Read, OperatorScope::Backup]);

const APPLICATION: Audit = Audit::Exempt("application data, which changes at a high rate");
const INVOCATION: Audit = Audit::Exempt("invocations are in the function's logs");
const END_USER: Audit = Audit::Exempt("an end user's own session or device");
const UNPUBLISHED: Audit = Audit::Exempt("an upload has no effect until a deploy publishes it");
const RESTORE_PART: Audit = Audit::Exempt("part of a restore, whose start and end are recorded");

/// All routes. The first pattern that matches a path wins, so a literal segment must precede a capture at the same
/// position. The search is linear, so invocations come early.
pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    [
        node::ROUTES,
        auth::ROUTES,
        functions::ROUTES,
        invoke::ROUTES,
        reports::ROUTES,
        events::ROUTES,
        workflows::ROUTES,
        pubsub::ROUTES,
        cache::ROUTES,
        storage::ROUTES,
        push::ROUTES,
        namespaces::ROUTES,
        keys::ROUTES,
        operators::ROUTES,
        backup::ROUTES,
        cluster::ROUTES,
        database::ROUTES,
        durable_objects::ROUTES,
    ]
    .concat()
});
