//! Authorization for pub/sub topics, including the topics that a namespace allows end users to use.

use orama_proto::api::auth::OpenTopic;
use orama_proto::invocation::Principal;
use orama_proto::limits::OPEN_TOPICS_PER_NAMESPACE;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Scope, Topic, TopicPattern};

use super::Auth;
use super::access_rules::{Rule, rules};

/// The placeholder for the end user's subject in a pattern.
const USER: &str = "{user}";

/// An operation on a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicUse {
    /// Subscribing, or reading the presence list.
    Listen,
    Publish,
}

impl Rule for OpenTopic {
    const PREFIX: &str = "topic.";
    const PLURAL: &str = "open topics";
    const MAX: usize = OPEN_TOPICS_PER_NAMESPACE;

    fn key(&self) -> &str {
        &self.pattern
    }
}

/// Whether a pattern opens a topic to an end user. Wildcards in the subject are matched literally.
fn opens(pattern: &str, subject: &str, topic: &Topic) -> bool {
    let mut literal = String::with_capacity(subject.len());
    for c in subject.chars() {
        match c {
            '*' | '?' | '[' => literal.extend(['[', c, ']']),
            c => literal.push(c),
        }
    }
    let pattern = TopicPattern::parse(&pattern.replace(USER, &literal));
    // Reserved topics carry the platform's notices, such as failed events, which `**` must not expose.
    !topic.is_reserved() && pattern.is_ok_and(|pattern| pattern.matches(topic.as_str()))
}

impl Auth {
    pub fn open_topics(&self, namespace: &Namespace) -> Vec<OpenTopic> {
        rules(&self.meta, namespace)
    }

    /// Opens topics to end users, or changes whether they may publish there.
    pub async fn open_topic(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        open: &OpenTopic,
    ) -> Result<(), ApiError> {
        TopicPattern::parse(&open.pattern).map_err(ApiError::validation)?;
        self.put_rule(request_id, namespace, open).await
    }

    /// Removes a pattern, which closes its topics to end users.
    pub async fn close_topic(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        pattern: &str,
    ) -> Result<(), ApiError> {
        let deleted = self.delete_rule::<OpenTopic>(request_id, namespace, pattern);
        deleted.await
    }

    /// Checks that a principal may use a topic of its own namespace.
    pub fn check_topic(
        &self,
        principal: &Principal,
        topic: &Topic,
        operation: TopicUse,
    ) -> Result<(), ApiError> {
        let (scope, verb, flag) = match operation {
            TopicUse::Listen => (Scope::Read, "listen to", ""),
            TopicUse::Publish => (Scope::Publish, "publish on", " --publish"),
        };
        let rejection = match (principal.end_user(), principal.namespace()) {
            (Some(subject), Some(namespace)) => {
                let open = self.open_topics(namespace);
                let mut open = open.iter().filter(|rule| rule.publish || flag.is_empty());
                if open.any(|rule| opens(&rule.pattern, subject, topic)) {
                    return Ok(());
                }
                format!(
                    "end users may not {verb} {:?}: the namespace's owner can allow it with `orama pubsub allow{flag}`",
                    topic.as_str()
                )
            }
            _ if principal.has_scope(scope) => return Ok(()),
            _ => format!("to {verb} a topic, an API key needs the scope {scope}"),
        };
        Err(ApiError::new(ErrorCode::Forbidden, rejection))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn topic(text: &str) -> Topic {
        Topic::parse(text).unwrap()
    }

    #[test]
    fn no_pattern_opens_the_platforms_topics() {
        assert!(opens("**", "ada", &topic("a:b")));
        assert!(!opens("**", "ada", &topic("_orama/dead")));
    }

    proptest! {
        #[test]
        fn a_subject_opens_only_its_own_topic(subject in "[ab*?!\\[\\]-]{1,4}", other in "[ab*?!\\[\\]-]{1,4}") {
            prop_assert!(opens("inbox:{user}", &subject, &topic(&format!("inbox:{subject}"))), "a user can open their own inbox");
            let opens_other_inbox = opens("inbox:{user}:*", &subject, &topic(&format!("inbox:{other}:new")));
            prop_assert_eq!(opens_other_inbox, subject == other);
        }
    }
}
