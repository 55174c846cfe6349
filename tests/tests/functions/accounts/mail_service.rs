//! A mock mail service, whose next attempt for an email can be made to fail.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;

use orama_tests::RecordedRequest;
use parking_lot::Mutex;
use serde_json::Value;

use super::app::text;

pub enum Outage {
    /// Returns 503, and delivers nothing.
    Unavailable,
    /// Delivers the email, and returns 504.
    LostResponse,
    /// Does not respond until the channel's sender is dropped, and delivers nothing.
    Hang(Receiver<()>),
}

/// The recipient in lowercase, and the subject.
type Envelope = (String, String);

fn envelope(to: &str, purpose: &str) -> Envelope {
    (to.to_lowercase(), format!("Your account: {purpose}"))
}

#[derive(Default)]
pub struct MailService {
    inbox: Mutex<Vec<(Envelope, String)>>,
    outages: Mutex<BTreeMap<Envelope, Outage>>,
}

impl MailService {
    pub fn receive(&self, request: &RecordedRequest) -> (u16, String) {
        assert_eq!(request.header("authorization"), "Bearer mail-key");
        let email: Value = serde_json::from_str(&request.body).unwrap();
        let to = text(&email, "to").to_lowercase();
        let envelope = (to, text(&email, "subject").to_owned());
        let outage = self.outages.lock().remove(&envelope);
        let status = match outage {
            None => 200,
            Some(Outage::LostResponse) => 504,
            // Real services also quote the request in their errors.
            Some(Outage::Unavailable) => return (503, request.body.clone()),
            Some(Outage::Hang(released)) => {
                tokio::task::block_in_place(|| released.recv()).unwrap_err();
                return (503, "{}".into());
            }
        };
        let body = text(&email, "text").to_owned();
        self.inbox.lock().push((envelope, body));
        (status, "{}".into())
    }

    pub fn fail_next(&self, to: &str, purpose: &str, outage: Outage) {
        self.outages.lock().insert(envelope(to, purpose), outage);
    }

    /// Whether an outage of [`Self::fail_next`] still waits for its email.
    pub fn will_fail(&self, to: &str, purpose: &str) -> bool {
        self.outages.lock().contains_key(&envelope(to, purpose))
    }

    /// Removes the oldest such email from the inbox, and returns its text.
    pub fn take(&self, to: &str, purpose: &str) -> Option<String> {
        let expected = envelope(to, purpose);
        let mut inbox = self.inbox.lock();
        let at = inbox.iter().position(|(found, _)| *found == expected)?;
        Some(inbox.remove(at).1)
    }
}
