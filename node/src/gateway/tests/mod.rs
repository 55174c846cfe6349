//! Tests of the pipeline, with a small backend in place of a node.

mod forms;
mod operators;
mod policy;
mod responses;
mod upgrades;

use std::rc::Rc;
use std::sync::Arc;

use actix_web::body::to_bytes;
use actix_web::test::{TestRequest, call_service, init_service};
use actix_web::{App, HttpRequest, HttpResponse, web};
use bytes::Bytes;
use orama_actors::budget::MemoryBudget;
use orama_actors::invoke::BodyMemory;
use orama_proto::credentials::OperatorScope;
use orama_proto::error::ErrorEnvelope;
use orama_proto::function::{FunctionStatus, FunctionVersion};
use orama_proto::invocation::{KEY_CLAIM, Principal};
use orama_proto::limits::MIB;
use orama_proto::manifest::Manifest;
use orama_proto::{ApiError, ContentId, ErrorCode, Namespace, Timestamp};
use prometheus::Registry;

use super::credential::unauthorized;
use super::health::Health;
use super::metrics::Metrics;
use super::path::FunctionRef;
use super::pipeline::{Backend, Call, Pipeline, PipelineOptions};
use super::{deploy, respond};

/// Accepts a few fixed credentials, parses deploy forms, and returns the caller for other requests.
pub(super) struct Fake {
    uploads: BodyMemory,
    /// `whoami?wait` responds once this is notified.
    pub(super) gate: tokio::sync::Notify,
    is_busy: bool,
}

impl Fake {
    pub(super) fn new() -> Self {
        let registry = Registry::new();
        let memory = MemoryBudget::register(1024 * MIB, &registry).unwrap();
        Self {
            uploads: BodyMemory::register("uploads", 256 * MIB, &memory, &registry).unwrap(),
            gate: tokio::sync::Notify::new(),
            is_busy: false,
        }
    }
}

fn ns(name: &str) -> Namespace {
    Namespace::parse(name).unwrap()
}

impl Backend for Fake {
    fn sheds_connection(&self) -> bool {
        self.is_busy
    }

    fn authenticate(&self, credential: &str) -> Result<Principal, ApiError> {
        let key = |name| Principal::ApiKey {
            namespace: ns(name),
            key_id: "k".into(),
        };
        let jwt = |subject: &str| Principal::Jwt {
            namespace: ns("shop"),
            subject: subject.into(),
            claims: Default::default(),
        };
        match credential {
            "key-shop" => Ok(key("shop")),
            "key-other" => Ok(key("other")),
            "user.jwt.shop" => Ok(jwt("0xabc")),
            "owner.jwt.shop" => Ok(jwt("shop")),
            "admin" => Ok(Principal::Admin),
            "bob.jwt.shop" => Ok(jwt("bob")),
            token if token.starts_with("operator-") => Ok(Principal::Operator {
                name: "ada".into(),
                scopes: token.split('-').filter_map(OperatorScope::parse).collect(),
            }),
            id if id.starts_with("limited-") => Ok(Principal::ApiKey {
                namespace: ns("shop"),
                key_id: id.into(),
            }),
            token if token.starts_with("key.jwt.") => Ok(Principal::Jwt {
                namespace: ns("shop"),
                subject: "shop".into(),
                claims: [(KEY_CLAIM.to_owned(), token.to_owned())].into(),
            }),
            _ => Err(unauthorized("invalid API key")),
        }
    }

    async fn authenticate_confirmed(
        &self,
        credential: &str,
        _: Option<&Namespace>,
    ) -> Result<Principal, ApiError> {
        match credential {
            // This key was just created on another node.
            "new-shop" => self.authenticate("key-shop"),
            "no-leader" => Err(ApiError::new(ErrorCode::ServiceUnavailable, "no leader")),
            known => self.authenticate(known),
        }
    }

    fn public_function(
        &self,
        namespace: &Namespace,
        function: Option<FunctionRef>,
    ) -> Option<Arc<FunctionVersion>> {
        let name = function.filter(|it| it.name.as_str() == "own")?.name;
        let manifest = Manifest::parse("name: own\npublic: true\nown_auth: true").unwrap();
        Some(Arc::new(FunctionVersion {
            function_id: String::new(),
            namespace: namespace.clone(),
            name,
            version: 1,
            wasm_cid: ContentId::of(b""),
            wasm_bytes: 0,
            spec: manifest.spec,
            status: FunctionStatus::Active,
            created_at: Timestamp(0),
            updated_at: Timestamp(0),
            created_by: String::new(),
            rolled_back_from: None,
        }))
    }

    async fn call(&self, mut call: Call) -> Result<HttpResponse, ApiError> {
        if let Some(upgrade) = &call.upgrade {
            return respond::ok(&upgrade.credential);
        }
        match call.route.operation {
            "Deploy" => {
                let namespace = call.namespace()?;
                let form =
                    deploy::read(&call.request, call.body, &namespace, &self.uploads).await?;
                respond::ok(&serde_json::json!({
                    "name": form.function.name.as_str(),
                    "memory": form.function.spec.memory_limit_mb,
                    "wasm": form.wasm.len(),
                }))
            }
            "Invoke" => {
                let body = call.read(MIB, "the request body").await?;
                respond::ok(&body.len())
            }
            "WhoAmI" if call.request.query_string() == "wait" => {
                tokio::time::timeout(std::time::Duration::from_secs(20), self.gate.notified())
                    .await
                    .map_err(|_| ApiError::not_found("the gate was never opened"))?;
                respond::ok(&"waited")
            }
            "WhoAmI" if call.request.query_string() == "panic" => {
                panic!("a test makes the handler panic")
            }
            "WhoAmI" if call.request.query_string() == "peer" => {
                respond::ok(&call.request.peer_addr().map(|peer| peer.ip()))
            }
            "Actors" => Err(ApiError::new(ErrorCode::RateLimited, "slow down").after(1.5)),
            _ => respond::ok(&format!("{:?} {:?}", call.principal, call.host_namespace)),
        }
    }
}

struct Response {
    status: u16,
    headers: actix_web::http::header::HeaderMap,
    body: Bytes,
}

impl Response {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |v| v.to_str().unwrap())
    }
    /// Returns the error, after checking the invariants of the error envelope.
    fn error(&self) -> ApiError {
        let envelope: ErrorEnvelope =
            serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {:?}", self.body));
        assert_eq!(self.header("content-type"), "application/json");
        assert!(!envelope.ok);
        assert_eq!(envelope.message, envelope.error.message);
        assert_eq!(envelope.error.code.status(), self.status);
        assert_eq!(
            envelope.error.request_id.as_deref(),
            Some(self.header("x-request-id"))
        );
        envelope.error
    }
}

async fn send(request: TestRequest) -> Response {
    send_with(request, Health::starting()).await
}

fn pipeline(health: Health) -> Pipeline<Fake> {
    let options = PipelineOptions {
        resync: Default::default(),
        base_domain: Some("example.com".into()),
        isolate_cookies: false,
        trusted_proxies: Default::default(),
        rebalance_connections: true,
    };
    let metrics = Metrics::register(&Registry::new()).unwrap();
    Pipeline::new(options, Fake::new(), health, metrics)
}

async fn send_with(request: TestRequest, health: Health) -> Response {
    let pipeline = Rc::new(pipeline(health));
    let app =
        App::new().default_service(web::to(move |request: HttpRequest, body: web::Payload| {
            let pipeline = pipeline.clone();
            async move { pipeline.handle(request, body.into_inner()).await }
        }));
    let app = init_service(app).await;
    let response = call_service(&app, request.to_request()).await;
    let status = response.status().as_u16();
    let headers = response.headers().clone();
    let body = to_bytes(response.into_body()).await.unwrap();
    Response {
        status,
        headers,
        body,
    }
}

fn with_key(request: TestRequest) -> TestRequest {
    request.insert_header(("authorization", "Bearer key-shop"))
}
