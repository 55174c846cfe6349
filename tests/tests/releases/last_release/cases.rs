//! The cases of each way to run code.

use std::fmt;

use orama_proto::invocation_kind::InvocationKind::{self, *};

use super::programs::Function::{self, *};
use super::programs::Program;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Key,
    EndUser,
    Anonymous,
}

/// What the client does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Get,
    Post,
    /// Posts more than a node buffers.
    Upload,
    /// Posts with `?async=1`, and waits for the result.
    PostAsync,
    /// Opens `/ws`, and closes it without a frame.
    Connect,
    /// Opens `/ws`, and waits for the open handler to reject it.
    ConnectRejected,
    /// Opens `/ws`, and sends the command in a frame.
    SendFrame,
    /// Opens a socket at the function's own URL, and sends a frame.
    Upgrade,
    /// Posts to the path at which the binder calls a method.
    CallMethod,
    Publish,
    RunSchedule,
    /// Starts a workflow run, and waits for its result.
    StartRun,
}

/// The headers that the client sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Headers {
    Minimal,
    /// A cookie without an `Origin`, as from a native app.
    Cookie,
    SameOrigin,
    SameOriginWithCookie,
    ForeignOrigin,
    ForeignOriginWithCookie,
    /// A cookie, and the headers that negotiate a response.
    Browser,
}

#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) action: Action,
    pub(super) function: Function,
    /// The input, which tells the program what to do.
    pub(super) command: &'static str,
    pub(super) headers: Headers,
    /// The names of the reports that the program must send.
    pub(super) moments: Vec<&'static str>,
}

impl Case {
    fn new(action: Action, function: Function, command: &'static str) -> Self {
        Self {
            action,
            function,
            command,
            headers: Headers::Minimal,
            moments: vec![command],
        }
    }

    /// A case in which the program gets no command.
    fn without_command(action: Action, function: Function) -> Self {
        Self {
            moments: Vec::new(),
            ..Self::new(action, function, "")
        }
    }

    fn with(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    fn reporting(mut self, moments: &[&'static str]) -> Self {
        self.moments.extend(moments);
        self
    }

    /// Some routes need a key. The other callers start the same work through a function.
    pub(super) fn callers(&self) -> &'static [Caller] {
        match self.action {
            Action::RunSchedule | Action::StartRun => &[Caller::Key],
            Action::Publish => &[Caller::Key, Caller::EndUser],
            _ => &[Caller::Key, Caller::EndUser, Caller::Anonymous],
        }
    }

    /// Whether the client must get an error, unless that depends on the caller and the language.
    pub(super) fn must_fail(&self, caller: Caller) -> Option<bool> {
        // A page of another origin may not read a site's response through a frame.
        let is_foreign = matches!(
            self.headers,
            Headers::ForeignOrigin | Headers::ForeignOriginWithCookie
        );
        let is_site_frame = self.function == Function::Site && self.action == Action::SendFrame;
        if is_foreign && is_site_frame && caller != Caller::Key {
            return Some(true);
        }
        match (self.action, self.command) {
            (Action::PostAsync | Action::SendFrame, "not-found") => None,
            (Action::ConnectRejected, _) | (_, "not-found" | "reject" | "fail" | "leave") => {
                Some(true)
            }
            _ => Some(false),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.function.name();
        write!(
            f,
            "{:?} {:?} to {name} ({:?})",
            self.action, self.command, self.headers
        )
    }
}

/// Why a program cannot run in this way.
pub(super) fn exemption(program: Program, kind: InvocationKind) -> Option<&'static str> {
    match (program, kind) {
        (Program::Worker, Request) => Some("every response of a Worker may stream"),
        (Program::Go | Program::Rust | Program::JavaScript, QueueBatch) => {
            Some("only a Wrangler project consumes a queue")
        }
        (Program::JavaScript, SocketPair | ObjectCall | ObjectMessage | Alarm) => {
            Some("it needs `compatibility: workers`, which the Worker has")
        }
        _ => None,
    }
}

/// The commands that end in different results.
const RESULTS: [&str; 8] = [
    "output",
    "text",
    "respond",
    "respond-and-output",
    "compress",
    "not-found",
    "reject",
    "fail",
];

const HANDSHAKES: [Headers; 7] = [
    Headers::Minimal,
    Headers::Cookie,
    Headers::SameOrigin,
    Headers::SameOriginWithCookie,
    Headers::ForeignOrigin,
    Headers::ForeignOriginWithCookie,
    Headers::Browser,
];

/// It has no wildcard, so a new way to run code does not compile without its cases.
pub(super) fn of(program: Program, kind: InvocationKind) -> Vec<Case> {
    let is_worker = program == Program::Worker;
    let post = |command, moment| {
        Case::new(Action::Post, Probe, command)
            .with(Headers::Browser)
            .reporting(&[moment])
    };
    let in_object = ["object-fetch", "object-message", "object-close"];
    match kind {
        Request => [requests(Probe), with_each_result(Action::Post, Site)].concat(),
        StreamedUpload => vec![Case::new(Action::Upload, Streams, "respond")],
        StreamedResponse => requests(if is_worker { Probe } else { Streams }),
        SocketFrame => frames(),
        PersistentSocket => [opens, messages, closes]
            .into_iter()
            .flat_map(|cases| cases(Persistent))
            .collect(),
        SocketOpen => opens(Events),
        SocketMessage => messages(Events),
        SocketClose => closes(Events),
        SocketPair => {
            // In Go and Rust, only an object accepts the socket.
            let accepted = if is_worker {
                Case::new(Action::Upgrade, Probe, "accept").reporting(&["pair-message"])
            } else {
                Case::new(Action::Upgrade, Probe, "forward").reporting(&in_object)
            };
            let mut cases = from_each_origin(&accepted);
            cases.push(Case::new(Action::Upgrade, Probe, "reject"));
            cases
        }
        Event => {
            let mut cases = with_each_result(Action::PostAsync, Probe);
            cases.extend([
                Case::new(Action::PostAsync, Site, "not-found"),
                post("invoke-async", "respond-and-output"),
                post("publish", "event"),
                Case::without_command(Action::Publish, Probe).reporting(&["event"]),
                Case::without_command(Action::RunSchedule, Probe).reporting(&["event"]),
            ]);
            cases
        }
        QueueBatch => vec![post("enqueue", "batch")],
        WorkflowStep => vec![
            post("start-workflow", "step"),
            Case::without_command(Action::StartRun, Probe).reporting(&["step"]),
        ],
        NestedCall => vec![
            post("invoke", "respond-and-output"),
            Case::new(Action::SendFrame, Probe, "invoke").reporting(&["respond-and-output"]),
        ],
        ServiceCall => {
            let mut cases = requests(Binder);
            if is_worker {
                cases
                    .push(Case::without_command(Action::CallMethod, Binder).reporting(&["method"]));
            }
            cases
        }
        ObjectCall => vec![
            post("call-object", "object-call"),
            post("forward", "object-fetch"),
        ],
        ObjectMessage => vec![Case::new(Action::Upgrade, Probe, "forward").reporting(&in_object)],
        Alarm => vec![post("set-alarm", "alarm")],
    }
}

fn with_each_result(action: Action, function: Function) -> Vec<Case> {
    RESULTS
        .into_iter()
        .map(|command| Case::new(action, function, command))
        .flat_map(|case| [case.clone(), case.with(Headers::Browser)])
        .collect()
}

fn from_each_origin(case: &Case) -> Vec<Case> {
    HANDSHAKES.map(|headers| case.clone().with(headers)).into()
}

fn requests(function: Function) -> Vec<Case> {
    let mut cases = with_each_result(Action::Post, function);
    cases.extend([
        Case::new(Action::Get, function, "respond").with(Headers::Browser),
        Case::new(Action::Post, function, "respond").with(Headers::ForeignOriginWithCookie),
        Case::new(Action::Post, function, "stream"),
    ]);
    cases
}

fn frames() -> Vec<Case> {
    let mut cases = with_each_result(Action::SendFrame, Probe);
    for (function, command) in [
        (Probe, "output"),
        (Probe, "respond"),
        (Site, "respond"),
        // In JavaScript, only this function has the handler `frame`.
        (Streams, "output"),
    ] {
        cases.extend(from_each_origin(&Case::new(
            Action::SendFrame,
            function,
            command,
        )));
    }
    cases.push(Case::new(Action::SendFrame, Site, "not-found"));
    cases
}

fn opens(function: Function) -> Vec<Case> {
    let open = |action| Case::without_command(action, function).reporting(&["open"]);
    let mut cases = from_each_origin(&open(Action::Connect).reporting(&["close"]));
    cases.push(open(Action::ConnectRejected));
    cases
}

fn messages(function: Function) -> Vec<Case> {
    from_each_origin(
        &Case::new(Action::SendFrame, function, "output").reporting(&["open", "close"]),
    )
}

/// The other cases end with a close by the client.
fn closes(function: Function) -> Vec<Case> {
    vec![Case::new(Action::SendFrame, function, "leave").reporting(&["open", "close"])]
}
