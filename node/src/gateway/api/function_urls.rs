//! `?urls=1`: adds to the description of a function the URLs at which clients reach it.

use actix_web::HttpMessage;
use orama_proto::function::{FunctionInfo, FunctionUrls};
use orama_proto::node_settings::Origin;
use orama_proto::{ApiError, FunctionName};

use super::Api;
use super::parameters::functions::URLS;
use crate::gateway::connection::Encrypted;
use crate::gateway::console::GatewayPort;
use crate::gateway::pipeline::{self, Call};

impl Api {
    /// Sets `urls` if the request asks for it. This never fails a deploy that has already been published: an invalid
    /// parameter or `Host` header only leaves the field out.
    pub(super) fn add_urls<'a>(
        &self,
        call: &Call,
        functions: impl IntoIterator<Item = &'a mut FunctionInfo>,
    ) -> Result<(), ApiError> {
        if !call.get(&URLS).unwrap_or(false) {
            return Ok(());
        }
        let listener = call.request.extensions().get::<GatewayPort>().copied();
        let configured = self.public_url.clone();
        let Some(origin) = configured.or_else(|| request_origin(call, listener)) else {
            return Ok(());
        };
        let namespace = call.namespace()?;
        let meta = self.platform.meta();
        let domains = meta
            .domains()
            .into_iter()
            .filter_map(|(domain, owner)| (owner == namespace).then_some(domain));
        let subdomain = self
            .base_domain
            .as_ref()
            .map(|base| format!("ns-{namespace}.{base}"));
        let site_urls: Vec<String> = domains
            .chain(subdomain)
            .map(|host| format!("{}/", Origin { host, ..origin }))
            .collect();
        let site = meta.site(&namespace);
        let site = site.as_ref().map(FunctionName::as_str);
        let gateway = origin.to_string();
        for function in functions {
            function.urls = Some(FunctionUrls {
                site: (site == Some(function.name.as_str())).then(|| site_urls.clone()),
                invoke: function.invoke_url(&gateway),
                is_direct: listener.is_some() && self.public_url.is_none(),
            });
        }
        Ok(())
    }
}

/// The origin that the client used. The console's port serves no sites, so there it is the gateway's own listener.
fn request_origin(call: &Call, listener: Option<GatewayPort>) -> Option<Origin> {
    let mut origin = Origin::from_host_header(call.client.https, pipeline::host(&call.request))?;
    if let Some(GatewayPort(port)) = listener {
        origin.is_https = call.request.conn_data::<Encrypted>().is_some();
        origin.port = Some(port);
    }
    Some(origin)
}
