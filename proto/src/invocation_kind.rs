//! The ways to run code, and the rules that differ between them.
//!
//! No `match` on [`InvocationKind`] has a wildcard, so a new kind does not compile until every rule covers it.

use crate::invocation::{Lineage, Trigger};

/// A way to run code. It is neither stored nor sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvocationKind {
    /// An HTTP request whose body and response are buffered.
    Request,
    /// An HTTP request whose body is still arriving.
    StreamedUpload,
    /// An HTTP request whose function may respond before it ends.
    StreamedResponse,
    /// A WebSocket frame that is an invocation of its own.
    SocketFrame,
    /// An event of a connection with `ws_persistent`.
    PersistentSocket,
    /// The start of a connection with `ws_events`.
    SocketOpen,
    /// A frame of such a connection.
    SocketMessage,
    /// The end of such a connection.
    SocketClose,
    /// A WebSocket upgrade, whose function may go on to serve the socket.
    SocketPair,
    /// A published message, a cron tick or an asynchronous invocation.
    Event,
    QueueBatch,
    WorkflowStep,
    NestedCall,
    ServiceCall,
    ObjectCall,
    /// A message of a socket that a Durable Object has accepted.
    ObjectMessage,
    Alarm,
}

/// Who receives the result. This decides who can give up, what is shed, and who sees an expected failure's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recipient {
    HttpClient,
    SocketClient,
    /// A function that acts as an HTTP client.
    ServiceCaller,
    /// A function that gets a value or an error.
    Function,
    /// Only the namespace's owner can see the result.
    Platform,
}

/// Who repeats a run that has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retries {
    /// The node, while the caller waits.
    Node,
    /// A durable schedule, which counts the attempts. Its caller was authorized when it was queued.
    Queue,
    /// Nobody, because the instance keeps its state.
    Never,
}

/// What the function's `timeout` limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timeout {
    /// The whole run.
    Run,
    /// The whole run, unless it is a long request.
    Request,
    /// Each step.
    Step,
    /// The time between two waits of an object, or the whole event if no other can run meanwhile.
    Event,
    /// The time between two waits of an object.
    Turn,
}

impl InvocationKind {
    pub const ALL: [Self; 17] = [
        Self::Request,
        Self::StreamedUpload,
        Self::StreamedResponse,
        Self::SocketFrame,
        Self::PersistentSocket,
        Self::SocketOpen,
        Self::SocketMessage,
        Self::SocketClose,
        Self::SocketPair,
        Self::Event,
        Self::QueueBatch,
        Self::WorkflowStep,
        Self::NestedCall,
        Self::ServiceCall,
        Self::ObjectCall,
        Self::ObjectMessage,
        Self::Alarm,
    ];

    /// Whether it is an event of a connection with `ws_events`.
    #[inline]
    pub const fn is_socket_event(self) -> bool {
        matches!(
            self,
            Self::SocketOpen | Self::SocketMessage | Self::SocketClose
        )
    }

    /// Whether a client chose the input, and not a trigger or a function. A service call may pass a request on.
    #[inline]
    pub fn has_client_input(self, trigger: Trigger, lineage: Lineage) -> bool {
        let is_direct = lineage.call_depth == 0
            && matches!(
                trigger,
                Trigger::Http | Trigger::Websocket | Trigger::Function
            );
        is_direct || self == Self::ServiceCall
    }

    /// The kind of an invocation that comes from the event queue.
    pub const fn of_queued(trigger: Trigger) -> Self {
        match trigger {
            Trigger::Workflow => Self::WorkflowStep,
            Trigger::Queue => Self::QueueBatch,
            Trigger::Http
            | Trigger::Websocket
            | Trigger::Pubsub
            | Trigger::Cron
            | Trigger::Function
            | Trigger::Object => Self::Event,
        }
    }

    /// The kind of an invocation that a peer has forwarded. The other kinds stay on their node.
    pub const fn of_forwarded(trigger: Trigger, attempt: u32, relays_response: bool) -> Self {
        match (trigger, attempt) {
            (Trigger::Http, 0) if relays_response => Self::StreamedResponse,
            (Trigger::Http, 0) => Self::Request,
            (Trigger::Websocket, 0) => Self::SocketFrame,
            (Trigger::Function, 0) => Self::NestedCall,
            _ => Self::of_queued(trigger),
        }
    }

    #[inline]
    pub const fn recipient(self) -> Recipient {
        match self {
            Self::Request | Self::StreamedUpload | Self::StreamedResponse | Self::SocketPair => {
                Recipient::HttpClient
            }
            Self::SocketFrame => Recipient::SocketClient,
            Self::ServiceCall => Recipient::ServiceCaller,
            Self::NestedCall | Self::ObjectCall => Recipient::Function,
            Self::PersistentSocket
            | Self::SocketOpen
            | Self::SocketMessage
            | Self::SocketClose
            | Self::Event
            | Self::QueueBatch
            | Self::WorkflowStep
            | Self::ObjectMessage
            | Self::Alarm => Recipient::Platform,
        }
    }

    #[inline]
    pub const fn retries(self) -> Retries {
        match self {
            Self::Request
            | Self::StreamedUpload
            | Self::StreamedResponse
            | Self::SocketFrame
            | Self::SocketPair
            | Self::NestedCall
            | Self::ServiceCall => Retries::Node,
            Self::Event | Self::QueueBatch | Self::WorkflowStep | Self::Alarm => Retries::Queue,
            Self::PersistentSocket
            | Self::SocketOpen
            | Self::SocketMessage
            | Self::SocketClose
            | Self::ObjectCall
            | Self::ObjectMessage => Retries::Never,
        }
    }

    #[inline]
    pub const fn timeout(self) -> Timeout {
        match self {
            Self::Request
            | Self::StreamedUpload
            | Self::StreamedResponse
            | Self::SocketPair
            | Self::ServiceCall => Timeout::Request,
            Self::SocketFrame
            | Self::PersistentSocket
            | Self::SocketOpen
            | Self::SocketMessage
            | Self::SocketClose
            | Self::Event
            | Self::QueueBatch
            | Self::NestedCall => Timeout::Run,
            Self::WorkflowStep => Timeout::Step,
            Self::ObjectCall | Self::ObjectMessage => Timeout::Event,
            Self::Alarm => Timeout::Turn,
        }
    }

    /// Whether it runs in a Durable Object, which has neither a caller's identity nor a concurrency slot.
    #[inline]
    pub const fn is_in_object(self) -> bool {
        match self {
            Self::ObjectCall | Self::ObjectMessage | Self::Alarm => true,
            Self::Request
            | Self::StreamedUpload
            | Self::StreamedResponse
            | Self::SocketFrame
            | Self::PersistentSocket
            | Self::SocketOpen
            | Self::SocketMessage
            | Self::SocketClose
            | Self::SocketPair
            | Self::Event
            | Self::QueueBatch
            | Self::WorkflowStep
            | Self::NestedCall
            | Self::ServiceCall => false,
        }
    }

    /// Whether it can serve a socket that stays open after a handler has failed. Other guests fail by their exit code,
    /// and objects by their reply.
    pub const fn reports_failures(self) -> bool {
        match self {
            Self::PersistentSocket
            | Self::SocketOpen
            | Self::SocketMessage
            | Self::SocketClose
            | Self::SocketPair
            | Self::ServiceCall => true,
            Self::Request
            | Self::StreamedUpload
            | Self::StreamedResponse
            | Self::SocketFrame
            | Self::Event
            | Self::QueueBatch
            | Self::WorkflowStep
            | Self::NestedCall
            | Self::ObjectCall
            | Self::ObjectMessage
            | Self::Alarm => false,
        }
    }
}
