//! The operator's HTTP proxy for outbound requests.

mod lookups;

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use ipnet::IpNet;
use reqwest::header::{CACHE_CONTROL, HeaderValue};
use reqwest::{Method, Response, StatusCode, Url};

use super::egress::normalize_name;
use super::members::{host, resolve_host};
use super::resolver::Lookup;
use super::{AllowRule, Egress, Failure, Problem};
use lookups::Lookups;

/// A destination that is reached without the proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProxyException {
    /// Matches IP literals only, so that the route never depends on DNS.
    Network(IpNet),
    /// A host name and its subdomains.
    Domain(String),
}

impl FromStr for ProxyException {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.strip_prefix("*.").or_else(|| text.strip_prefix('.'));
        Ok(match name.unwrap_or(text).parse()? {
            AllowRule::Network(network) => Self::Network(network),
            AllowRule::Host(name) => Self::Domain(name),
        })
    }
}

impl ProxyException {
    fn matches(&self, host: &str) -> bool {
        match self {
            Self::Network(network) => host
                .parse::<IpAddr>()
                .is_ok_and(|address| network.contains(&address)),
            Self::Domain(domain) => normalize_name(host)
                .strip_suffix(domain)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
        }
    }
}

/// Why a proxy cannot be used. No message repeats the setting, which may contain a password.
#[derive(Debug, thiserror::Error)]
pub enum InvalidProxy {
    #[error("must be a URL such as http://proxy.example:3128, without a path")]
    Url,
    #[error("must not contain credentials: put USER:PASSWORD into ORAMA_EGRESS_PROXY_AUTH")]
    CredentialsInUrl,
    #[error("ORAMA_EGRESS_PROXY_AUTH or its file must have the form USER:PASSWORD")]
    Credentials,
}

#[derive(Debug, Clone)]
pub struct Proxy {
    url: Url,
    /// Marked as sensitive, so `Debug` hides it.
    authorization: Option<HeaderValue>,
    exceptions: Vec<ProxyException>,
    lookups: Arc<Lookups>,
}

impl Proxy {
    /// `credentials` are `USER:PASSWORD`, for basic authentication.
    pub fn new(
        url: &str,
        credentials: Option<&str>,
        exceptions: Vec<ProxyException>,
    ) -> Result<Self, InvalidProxy> {
        if url.contains('@') {
            return Err(InvalidProxy::CredentialsInUrl);
        }
        let url = super::url(url).map_err(|_| InvalidProxy::Url)?;
        if url.path() != "/" || url.query().is_some() || url.fragment().is_some() {
            return Err(InvalidProxy::Url);
        }
        Ok(Self {
            url,
            authorization: credentials.map(authorization).transpose()?,
            exceptions,
            lookups: Arc::default(),
        })
    }

    /// Whether requests to this URL go through the proxy.
    pub(super) fn carries(&self, url: &Url) -> bool {
        !self.exceptions.iter().any(|rule| rule.matches(host(url)))
    }

    pub(super) fn for_client(&self) -> reqwest::Result<reqwest::Proxy> {
        let proxy = reqwest::Proxy::all(self.url.clone())?;
        Ok(match &self.authorization {
            Some(header) => proxy.custom_http_auth(header.clone()),
            None => proxy,
        })
    }

    /// Checks a request as far as this node can. The proxy resolves the name again, and may get other addresses.
    pub(super) async fn check(
        &self,
        egress: &Egress,
        lookup: Lookup,
        method: &Method,
        url: &Url,
    ) -> Result<(), Failure> {
        if !self.carries(url) && !self.has_port_of(url) {
            return Ok(());
        }
        let resolved = self.lookups.resolve(lookup, host(url)).await?;
        self.reject_own_address(lookup, url, &resolved).await?;
        if !self.carries(url) {
            return Ok(());
        }
        // The response would echo the node's credentials.
        if method == Method::TRACE {
            return Err(Failure::request(
                "TRACE cannot be sent through the egress proxy".into(),
            ));
        }
        egress.allowed_addresses(host(url), Vec::new())?;
        // The proxy may choose any of them.
        for address in resolved {
            egress.allowed_addresses(host(url), vec![address])?;
        }
        Ok(())
    }

    /// Fails if `url`, whose host has the addresses `resolved`, is the proxy itself.
    pub(super) async fn reject_own_address(
        &self,
        lookup: Lookup,
        url: &Url,
        resolved: &[IpAddr],
    ) -> Result<(), Failure> {
        if !self.has_port_of(url) {
            return Ok(());
        }
        let own = resolve_host(lookup, host(&self.url)).await;
        // For the proxy, loopback is its own machine.
        let is_own = |address: IpAddr| {
            own.contains(&address) || address.is_loopback() || address.is_unspecified()
        };
        if normalize_name(host(url)) == normalize_name(host(&self.url))
            || resolved.iter().map(IpAddr::to_canonical).any(is_own)
        {
            return Err(Failure::new(0, Problem::Proxy(host(url).to_owned())));
        }
        Ok(())
    }

    fn has_port_of(&self, url: &Url) -> bool {
        url.port_or_known_default() == self.url.port_or_known_default()
    }

    /// Withholds the proxy's error pages, because Squid's quote the request with the node's credentials.
    pub(super) fn check_response(&self, response: &Response) -> Result<(), Failure> {
        let url = response.url();
        if url.scheme() != "http" || !self.carries(url) {
            return Ok(());
        }
        let status = response.status();
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED
            || response.headers().contains_key("x-squid-error")
        {
            let text = format!(
                "cannot connect to {}: the egress proxy responded with {status}",
                host(url)
            );
            return Err(Failure::new(0, Problem::Failed(text)));
        }
        Ok(())
    }
}

/// All namespaces share the proxy's cache, which would give one the response to another's API key.
pub(super) fn bypass_cache(request: &mut reqwest::Request) {
    if request.url().scheme() == "http" {
        let directives = HeaderValue::from_static("no-cache, no-store");
        let headers = request.headers_mut();
        // A redirect keeps the headers.
        if !headers
            .get_all(CACHE_CONTROL)
            .iter()
            .any(|value| *value == directives)
        {
            headers.append(CACHE_CONTROL, directives);
        }
    }
}

fn authorization(credentials: &str) -> Result<HeaderValue, InvalidProxy> {
    if !credentials.contains(':') {
        return Err(InvalidProxy::Credentials);
    }
    let text = format!("Basic {}", BASE64_STANDARD.encode(credentials));
    let mut header = HeaderValue::try_from(text).map_err(|_| InvalidProxy::Credentials)?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests;
