//! What an event is about, and how the columns `kind` and `topic` store that.

use orama_proto::invocation::Trigger;

/// The `topic` of a cancelled run's event, as a literal. No run has this id.
macro_rules! cancelled_run {
    () => {
        ""
    };
}
pub(crate) use cancelled_run;

/// What an event is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject<'a> {
    /// A message that was published on this topic.
    Topic(&'a str),
    /// A message of this named queue.
    Queue(&'a str),
    /// A tick of a cron schedule.
    Tick,
    /// An asynchronous invocation. Invocations of a function that have the same key run in order.
    Call { key: Option<&'a str> },
    /// The next invocation of the workflow run with this id.
    Run(&'a str),
    /// The event of a cancelled run, which only waits to be deleted.
    CancelledRun,
}

impl<'a> Subject<'a> {
    pub(crate) fn from_columns(kind: Trigger, topic: &'a str) -> Self {
        match kind {
            Trigger::Pubsub => Self::Topic(topic),
            Trigger::Queue => Self::Queue(topic),
            Trigger::Cron => Self::Tick,
            Trigger::Workflow if matches!(topic, cancelled_run!()) => Self::CancelledRun,
            Trigger::Workflow => Self::Run(topic),
            // Only `Function` is ever stored.
            Trigger::Function | Trigger::Http | Trigger::Websocket | Trigger::Object => {
                Self::Call {
                    key: Some(topic).filter(|key| !key.is_empty()),
                }
            }
        }
    }

    pub(crate) fn kind_column(self) -> &'static str {
        let kind = match self {
            Self::Topic(_) => Trigger::Pubsub,
            Self::Queue(_) => Trigger::Queue,
            Self::Tick => Trigger::Cron,
            Self::Call { .. } => Trigger::Function,
            Self::Run(_) | Self::CancelledRun => Trigger::Workflow,
        };
        kind.as_str()
    }

    pub(crate) fn topic_column(self) -> &'a str {
        match self {
            Self::Topic(name) | Self::Queue(name) | Self::Run(name) => name,
            Self::Call { key } => key.unwrap_or_default(),
            Self::Tick => "",
            Self::CancelledRun => cancelled_run!(),
        }
    }

    /// The topic or the queue of a message.
    pub(crate) fn destination(self) -> Option<&'a str> {
        match self {
            Self::Topic(name) | Self::Queue(name) => Some(name),
            _ => None,
        }
    }

    /// The key of an asynchronous invocation.
    pub(crate) fn key(self) -> Option<&'a str> {
        match self {
            Self::Call { key } => key,
            _ => None,
        }
    }

    /// Whether events with this subject run one at a time, in order.
    pub(crate) fn is_ordered(self) -> bool {
        matches!(
            self,
            Self::Call { key: Some(_) } | Self::Run(_) | Self::CancelledRun
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_stored_as_in_earlier_releases() {
        for (subject, kind, topic, is_ordered) in [
            (Subject::Topic("a"), "pubsub", "a", false),
            (Subject::Queue("a"), "queue", "a", false),
            (Subject::Tick, "cron", "", false),
            (Subject::Call { key: None }, "function", "", false),
            (Subject::Call { key: Some("a") }, "function", "a", true),
            (Subject::Run("a"), "workflow", "a", true),
            (Subject::CancelledRun, "workflow", "", true),
        ] {
            assert_eq!(subject.kind_column(), kind);
            assert_eq!(subject.topic_column(), topic);
            assert_eq!(subject.is_ordered(), is_ordered);
            let kind = serde_json::from_value(kind.into()).unwrap();
            assert_eq!(Subject::from_columns(kind, topic), subject);
        }
    }
}
