//! Finds out who sent a request, and checks the caller against the route's policy.

use std::borrow::Cow;
use std::sync::Arc;

use actix_web::HttpRequest;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, Namespace};

use super::{Backend, Pipeline};
use crate::gateway::credential::{self, Credentials, forbidden, unauthorized};
use crate::gateway::path::{self, FunctionRef};
use crate::gateway::routes::{Policy, ROUTES, Route, RouteKind, RouteMatch};

/// A caller whom the route's policy has admitted.
pub(super) struct Admitted {
    pub(super) principal: Arc<Principal>,
    pub(super) operator: Option<String>,
    pub(super) host_namespace: Option<Namespace>,
    /// The credential that has identified the caller of an upgrade.
    pub(super) upgrade_credential: Option<String>,
}

impl<B: Backend> Pipeline<B> {
    /// Checks a request against the policy of its route.
    pub(super) async fn admit(
        &self,
        request: &HttpRequest,
        route: &Route,
        is_upgrade: bool,
    ) -> Result<Admitted, ApiError> {
        let policy = route.policy;
        if policy == Policy::Public {
            return Ok(Admitted {
                principal: self.anonymous.clone(),
                operator: None,
                host_namespace: self.host_namespace(request).unwrap_or_default(),
                upgrade_credential: None,
            });
        }
        let mut upgrade_credential = None;
        let caller = if is_upgrade {
            let identified = Box::pin(self.identify_upgrade(request, route)).await?;
            let (principal, credential) = identified.unzip();
            upgrade_credential = credential;
            principal
        } else {
            let in_query = if route.kind.is_socket() {
                credential::in_query(request.query_string())?
            } else {
                None
            };
            let credentials = match in_query.as_deref() {
                Some(text) => Ok(Credentials::only(text)),
                None => Credentials::find(request.headers()),
            };
            let authenticate = |text: &str| self.backend.authenticate(text);
            match credentials
                .clone()
                .and_then(|given| credential::identify(given, authenticate))
            {
                Err(error) if error.code == ErrorCode::Unauthorized => {
                    Box::pin(self.identify_again(request, route, credentials)).await?
                }
                result => result?,
            }
        };
        if let Some(Principal::Operator { name, scopes }) = caller {
            return Ok(Admitted {
                principal: Arc::new(policy.admit_operator(&scopes)?),
                operator: Some(name),
                host_namespace: self.host_namespace(request)?,
                upgrade_credential,
            });
        }
        let principal = caller.map_or_else(|| self.anonymous.clone(), Arc::new);
        policy.check(&principal)?;
        let host_namespace = self.host_namespace(request)?;
        if let (Some(host), Some(caller_namespace)) = (&host_namespace, principal.namespace())
            && host != caller_namespace
        {
            return Err(forbidden(
                "the host name and the credential select different namespaces",
            ));
        }
        Ok(Admitted {
            principal,
            operator: None,
            host_namespace,
            upgrade_credential,
        })
    }

    /// The caller of an upgrade, and the credential that proves it. Browsers can only put that into the query.
    async fn identify_upgrade(
        &self,
        request: &HttpRequest,
        route: &Route,
    ) -> Result<Option<(Principal, String)>, ApiError> {
        let namespace = self.named_namespace(request, route);
        let namespace = namespace.as_ref();
        let query = request.query_string();
        let function = self.public_function(request);
        if !function.is_some_and(|function| function.spec.options.own_auth) {
            let in_query = credential::in_query(query)?;
            let credentials = match in_query.as_deref() {
                Some(text) => Credentials::only(text),
                None => Credentials::find(request.headers())?,
            };
            let principal = self.identify_confirmed(credentials, namespace).await?;
            return Ok(principal.zip(credentials.first.map(str::to_owned)));
        }
        // Any of these may be the application's own credential, so invalid ones are skipped.
        let in_headers = Credentials::each(request.headers()).map(Cow::Borrowed);
        for text in credential::each_in_query(query).chain(in_headers) {
            let principal = match self.backend.authenticate(&text) {
                Err(error) if error.code == ErrorCode::Unauthorized => self
                    .backend
                    .authenticate_confirmed(&text, namespace)
                    .await
                    .ok(),
                result => Some(result?),
            };
            if let Some(principal) = principal {
                return Ok(Some((principal, text.into_owned())));
            }
        }
        Ok(None)
    }

    /// The slow path of authentication, for credentials that the check against local metadata rejected.
    async fn identify_again(
        &self,
        request: &HttpRequest,
        route: &Route,
        credentials: Result<Credentials<'_>, ApiError>,
    ) -> Result<Option<Principal>, ApiError> {
        let namespace = self.named_namespace(request, route);
        let namespace = namespace.as_ref();
        let function = self.public_function(request);
        if !function.is_some_and(|function| function.spec.options.own_auth) {
            return self.identify_confirmed(credentials?, namespace).await;
        }
        // With `own_auth`, either header may carry the application's own credential, so invalid credentials are
        // skipped.
        for text in Credentials::each(request.headers()) {
            if let Ok(principal) = self.backend.authenticate_confirmed(text, namespace).await {
                return Ok(Some(principal));
            }
        }
        Ok(None)
    }

    /// Whether the target function handles CORS preflight requests itself. Only a public function can, because browsers
    /// send no credential with a preflight.
    pub(super) fn has_own_cors(&self, request: &HttpRequest) -> bool {
        let function = self.public_function(request);
        function.is_some_and(|function| function.spec.options.own_cors)
    }

    /// Whether the request's host has a public site with `own_paths`.
    pub(super) fn has_own_paths(&self, request: &HttpRequest) -> bool {
        let namespace = self.host_namespace(request).unwrap_or_default();
        let site = namespace.and_then(|namespace| self.backend.public_function(&namespace, None));
        site.is_some_and(|site| site.spec.options.own_paths)
    }

    /// The function that a request invokes, if it is public.
    fn public_function(&self, request: &HttpRequest) -> Option<Arc<FunctionVersion>> {
        let RouteMatch::Route(index, Ok(captures)) = self.find(request) else {
            return None;
        };
        let route = &ROUTES[index];
        let function = match (route.kind, captures.as_slice()) {
            (RouteKind::Site, _) => None,
            (RouteKind::InvokeIn, [_, function]) | (RouteKind::Invoke, [function]) => {
                Some(FunctionRef::parse(function).ok()?)
            }
            _ => return None,
        };
        let namespace = self.named_namespace(request, route)?;
        self.backend.public_function(&namespace, function)
    }

    /// The namespace in a request's path, host name or query. The credential is not considered.
    pub(super) fn named_namespace(
        &self,
        request: &HttpRequest,
        route: &Route,
    ) -> Option<Namespace> {
        if route.kind == RouteKind::InvokeIn {
            return Namespace::parse(request.path().split('/').nth(3)?).ok();
        }
        self.host_namespace(request).ok()?.or_else(|| {
            let name = path::query(request.query_string(), "namespace").ok()??;
            Namespace::parse(&name).ok()
        })
    }

    /// Checks rejected credentials again, since another node may have just created them.
    async fn identify_confirmed(
        &self,
        credentials: Credentials<'_>,
        namespace: Option<&Namespace>,
    ) -> Result<Option<Principal>, ApiError> {
        let mut checked = Vec::with_capacity(2);
        for text in credentials.first.into_iter().chain(credentials.second) {
            let confirmed = self.backend.authenticate_confirmed(text, namespace).await?;
            checked.push((text, confirmed));
        }
        credential::identify(credentials, |text| {
            let found = checked
                .iter()
                .find(|(checked_text, _)| *checked_text == text);
            found
                .map(|(_, principal)| principal.clone())
                .ok_or_else(|| unauthorized("invalid API key or token"))
        })
    }
}
