//! Sends a notification to devices, and reports the result of each.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use orama_proto::Namespace;
use orama_proto::api::push::{DeviceResult, Notification, Provider};
use prometheus::Registry;
use tokio::time::{sleep, timeout};

use super::metrics::Metrics;
use super::receipts::{self, Receipts};
use super::{Attempt, DeliveryError, Device, Services, expo, ntfy};
use crate::outbound::{Outbound, Problem};

/// Devices that one notification is sent to at the same time.
const CONCURRENCY: usize = 8;
/// How long a service may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pauses before the second and the third attempt.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

pub(crate) struct Sender {
    pub(super) outbound: Arc<Outbound>,
    pub(super) metrics: Metrics,
    pub(super) response_timeout: Duration,
    pub(super) pauses: [Duration; 2],
    pub(super) receipts: Receipts,
    pub(super) receipt_delay: Duration,
}

/// The result of a notification to one device.
pub(crate) struct Delivery {
    /// The device, if it is unregistered and must be deleted.
    pub(crate) to_delete: Option<Device>,
    pub(crate) result: DeviceResult,
}

impl Sender {
    pub(crate) fn new(
        outbound: Arc<Outbound>,
        receipt_delay: Option<Duration>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            outbound,
            metrics: Metrics::register(registry)?,
            response_timeout: RESPONSE_TIMEOUT,
            pauses: RETRY_DELAYS,
            receipts: Receipts::default(),
            receipt_delay: receipt_delay.unwrap_or(receipts::DELAY),
        })
    }

    pub(crate) async fn send(
        &self,
        namespace: &Namespace,
        services: &Services,
        devices: Vec<Device>,
        notification: &Notification,
    ) -> Vec<Delivery> {
        let deliveries = devices
            .into_iter()
            .map(|device| self.deliver(namespace, services, device, notification));
        stream::iter(deliveries)
            .buffered(CONCURRENCY)
            .collect()
            .await
    }

    async fn deliver(
        &self,
        namespace: &Namespace,
        services: &Services,
        device: Device,
        notification: &Notification,
    ) -> Delivery {
        let mut pauses = self.pauses.iter();
        let last_attempt = loop {
            let attempt = self
                .attempt(namespace, services, &device, notification)
                .await;
            match (&attempt, pauses.next()) {
                (Attempt::Retryable(_), Some(pause)) => sleep(*pause).await,
                _ => break attempt,
            }
        };
        self.metrics.ended(device.provider, &last_attempt);
        let unregistered = matches!(last_attempt, Attempt::Unregistered(_));
        let error = match last_attempt {
            Attempt::Accepted(receipt) => {
                if let Some(id) = receipt {
                    self.await_receipt(namespace, &device, &services.expo, id);
                }
                None
            }
            Attempt::Retryable(error) | Attempt::Rejected(error) | Attempt::Unregistered(error) => {
                Some(error)
            }
        };
        let omits_data = device.provider == Provider::Ntfy
            && notification.data.is_some()
            && !notification.body.is_empty();
        let result = DeviceResult {
            device_id: device.device_id.clone(),
            provider: device.provider,
            success: error.is_none(),
            http_status: error.as_ref().map_or(Some(200), |error| {
                Some(error.status).filter(|status| *status > 0)
            }),
            reason: error.as_ref().map(|error| error.reason.clone()),
            message: match error {
                Some(error) => Some(error.message),
                None => omits_data.then(|| ntfy::WITHOUT_DATA.into()),
            },
            unregistered,
        };
        Delivery {
            to_delete: unregistered.then_some(device),
            result,
        }
    }

    async fn attempt(
        &self,
        namespace: &Namespace,
        services: &Services,
        device: &Device,
        notification: &Notification,
    ) -> Attempt {
        let error = |status, reason: &str, message: String| DeliveryError {
            status,
            reason: reason.to_owned(),
            message,
        };
        let request = match (device.provider, &services.ntfy) {
            (Provider::Expo, _) => expo::request(&services.expo, &device.token, notification),
            (Provider::Ntfy, Some(ntfy)) => ntfy::request(ntfy, device, notification),
            (Provider::Ntfy, None) => {
                let text = "ntfy_base_url is not set; PUT /v1/push/config sets it";
                Err(error(0, "not_configured", text.into()))
            }
        };
        let request = match request {
            Ok(request) => request,
            Err(error) => return Attempt::Rejected(error),
        };
        let response = self.outbound.send(namespace, request);
        match timeout(self.response_timeout, response).await {
            Ok(Ok(response)) => match device.provider {
                Provider::Ntfy => ntfy::parse_response(&response),
                Provider::Expo => expo::parse_response(&response),
            },
            Ok(Err(failure)) => {
                let delivery_error = error(failure.status, "unreachable", failure.to_string());
                match failure.problem {
                    Problem::Blocked(_)
                    | Problem::Mesh(_)
                    | Problem::Proxy(_)
                    | Problem::Request(_)
                    | Problem::TooLarge
                    | Problem::Redirects => Attempt::Rejected(delivery_error),
                    _ => Attempt::Retryable(delivery_error),
                }
            }
            Err(_) => Attempt::Retryable(error(
                0,
                "unreachable",
                format!("no response within {:?}", self.response_timeout),
            )),
        }
    }
}
