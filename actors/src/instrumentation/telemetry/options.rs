//! Reads the standard `OTEL_*` environment variables.
//!
//! Kubernetes operators may inject them into any pod. So an invalid value only causes a warning, and never keeps a node
//! from starting.

use std::collections::BTreeMap;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::sampler::Sampler;

const DEFAULT_TIMEOUT_MILLIS: u32 = 10_000;
/// The minimum batch delay. It prevents a busy loop, since an idle exporter wakes up once per delay.
const DELAY_MIN_MILLIS: u32 = 10;

/// Where telemetry goes. The default exports nothing. It has no `Debug`, because headers and URLs hold credentials.
#[derive(Clone, Default)]
pub struct TelemetryOptions {
    pub(super) traces: Option<Target>,
    pub(super) logs: Option<Target>,
    pub(super) sampler: Sampler,
    pub(super) resource: BTreeMap<String, String>,
    /// The variables that could not be used.
    pub(super) warnings: Vec<String>,
}

/// The settings of one signal's exporter.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) url: Url,
    pub(super) headers: HeaderMap,
    /// The path of a PEM file with the CAs to trust.
    pub(super) certificate: Option<String>,
    pub(super) gzip: bool,
    pub(super) timeout: Duration,
    pub(super) delay: Duration,
}

impl TelemetryOptions {
    pub fn from_environment(environment: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut variables = Variables {
            environment,
            warnings: Vec::new(),
        };
        let mut options = variables.options().unwrap_or_default();
        options.warnings = variables.warnings;
        options
    }
}

struct Variables<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    warnings: Vec<String>,
}

impl Variables<'_> {
    fn options(&mut self) -> Option<TelemetryOptions> {
        let boolean = |text: &str| text.to_ascii_lowercase().parse().ok();
        if self.parse("OTEL_SDK_DISABLED", "true or false", boolean) == Some(true) {
            return None;
        }
        let traces = self.target("TRACES", "OTEL_BSP_SCHEDULE_DELAY", 5_000);
        let logs = self.target("LOGS", "OTEL_BLRP_SCHEDULE_DELAY", 1_000);
        traces.as_ref().or(logs.as_ref())?;
        let sampler = self.sampler();
        let pair = |key: &str, value: &str| Some((key.to_owned(), value.to_owned()));
        let mut resource = BTreeMap::from_iter(self.pairs("OTEL_RESOURCE_ATTRIBUTES", pair));
        if let Some(name) = self.get("OTEL_SERVICE_NAME") {
            resource.insert("service.name".into(), name);
        }
        Some(TelemetryOptions {
            traces: traces.filter(|_| sampler.parent_based || sampler.ratio > 0.0),
            logs,
            sampler,
            resource,
            warnings: Vec::new(),
        })
    }

    fn target(&mut self, signal: &str, delay: &str, default_delay: u32) -> Option<Target> {
        let consequence = format!("{} are not exported", signal.to_ascii_lowercase());
        let endpoint = self.name(signal, "ENDPOINT");
        let url = self.get(&endpoint)?;

        let exporter = format!("OTEL_{signal}_EXPORTER");
        let exporters = self.word(&exporter).unwrap_or_else(|| "otlp".into());
        if !exporters.split(',').any(|entry| entry.trim() == "otlp") {
            if exporters != "none" {
                self.warn(
                    &exporter,
                    &format!("only otlp is supported, so {consequence}"),
                );
            }
            return None;
        }
        let protocol = self.name(signal, "PROTOCOL");
        match self.word(&protocol).as_deref() {
            None | Some("http/protobuf") => {}
            // Do not fall back to HTTP, because the endpoint is a gRPC port.
            Some("grpc") => {
                let problem = "grpc is not supported (use http/protobuf, usually on port 4318)";
                self.warn(&protocol, &format!("{problem}, so {consequence}"));
                return None;
            }
            Some(_) => self.warn(
                &protocol,
                "using http/protobuf, the only supported protocol",
            ),
        }
        let url = Url::parse(&url).ok();
        let Some(mut url) = url.filter(|url| matches!(url.scheme(), "http" | "https")) else {
            self.warn(
                &endpoint,
                &format!("not an http or https URL, so {consequence}"),
            );
            return None;
        };
        if !endpoint.contains(signal) {
            let base = url.path().trim_end_matches('/');
            let mut paths = ["/v1/traces", "/v1/logs"].into_iter();
            if let Some(path) = paths.find(|path| base.ends_with(path)) {
                let advice = "remove that path, since /v1/traces and /v1/logs are appended";
                self.warn(&endpoint, &format!("ends in {path}; {advice}"));
            }
            url.set_path(&format!("{base}/v1/{}", signal.to_ascii_lowercase()));
        }
        let client_certificate = self.name(signal, "CLIENT_CERTIFICATE");
        if self.get(&client_certificate).is_some() {
            self.warn(&client_certificate, "ignored, mutual TLS is not supported");
        }

        let header = |name: &str, value: &str| {
            let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::from_bytes(name.as_bytes()).ok()?, value))
        };
        let is_gzip = |text: &str| match &*text.to_ascii_lowercase() {
            "gzip" => Some(true),
            "none" => Some(false),
            _ => None,
        };
        let gzip = self.parse(&self.name(signal, "COMPRESSION"), "gzip or none", is_gzip);
        let timeout = match self.millis(&self.name(signal, "TIMEOUT")) {
            // Zero means no timeout.
            Some(0) => u32::MAX,
            millis => millis.unwrap_or(DEFAULT_TIMEOUT_MILLIS),
        };
        let delay = self.millis(delay).unwrap_or(default_delay);
        Some(Target {
            url,
            headers: HeaderMap::from_iter(self.pairs(&self.name(signal, "HEADERS"), header)),
            certificate: self.get(&self.name(signal, "CERTIFICATE")),
            gzip: gzip.unwrap_or(false),
            timeout: Duration::from_millis(timeout.into()),
            delay: Duration::from_millis(delay.max(DELAY_MIN_MILLIS).into()),
        })
    }

    fn sampler(&mut self) -> Sampler {
        let Some(name) = self.word("OTEL_TRACES_SAMPLER") else {
            return Sampler::default();
        };
        let root = name.strip_prefix("parentbased_");
        let ratio = match root.unwrap_or(&name) {
            "always_on" => 1.0,
            "always_off" => 0.0,
            "traceidratio" => {
                let ratio = |text: &str| text.parse().ok().filter(|n| (0.0..=1.0).contains(n));
                let expected = "a number from 0 to 1, so everything is traced";
                let ratio = self.parse("OTEL_TRACES_SAMPLER_ARG", expected, ratio);
                ratio.unwrap_or(1.0)
            }
            _ => {
                let problem = format!("{name:?} is not supported, using parentbased_always_on");
                self.warn("OTEL_TRACES_SAMPLER", &problem);
                return Sampler::default();
            }
        };
        Sampler {
            parent_based: root.is_some(),
            ratio,
        }
    }

    /// The signal's own variable for a setting of the exporter if it is set, else the general one.
    fn name(&self, signal: &str, setting: &str) -> String {
        let signal_variable = format!("OTEL_EXPORTER_OTLP_{signal}_{setting}");
        match self.get(&signal_variable) {
            Some(_) => signal_variable,
            None => format!("OTEL_EXPORTER_OTLP_{setting}"),
        }
    }

    /// An empty variable counts as unset.
    fn get(&self, name: &str) -> Option<String> {
        let value = (self.environment)(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    fn word(&self, name: &str) -> Option<String> {
        self.get(name).map(|value| value.to_ascii_lowercase())
    }

    fn millis(&mut self, name: &str) -> Option<u32> {
        self.parse(name, "a number of milliseconds", |text| text.parse().ok())
    }

    fn parse<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.get(name)?;
        let value = parse(&text);
        if value.is_none() {
            self.warn(name, &format!("ignored, {text:?} is not {expected}"));
        }
        value
    }

    /// Parses `key=value,key=value` with percent-encoded values. The warning omits the text, since it may be a
    /// credential.
    fn pairs<T>(&mut self, name: &str, parse: impl Fn(&str, &str) -> Option<T>) -> Vec<T> {
        let list = self.get(name).unwrap_or_default();
        let pair = |pair: &str| {
            let (key, value) = pair.split_once('=')?;
            let key = Some(key.trim()).filter(|key| !key.is_empty())?;
            parse(key, &percent_decode_str(value.trim()).decode_utf8().ok()?)
        };
        let pairs: Option<Vec<T>> = list
            .split(',')
            .filter(|pair| !pair.trim().is_empty())
            .map(pair)
            .collect();
        if pairs.is_none() {
            self.warn(name, "ignored, it must look like key=value,key=value");
        }
        pairs.unwrap_or_default()
    }

    fn warn(&mut self, name: &str, problem: &str) {
        let warning = format!("{name}: {problem}");
        // Avoid duplicate warnings: traces and logs both read the general variables.
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}
