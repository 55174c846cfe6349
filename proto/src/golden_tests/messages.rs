//! Messages between nodes, and their frames.

use serde_bytes::ByteBuf;

use super::{check_record, client, function, namespace};
use crate::blob::{BLOB_VERSION, BlobChunk, BlobRequest, BlobResponse};
use crate::client::{
    CLIENT_VERSION, ClientCommand, ClientRequest, ClientResponse, UserCommand, UserRequest,
};
use crate::frame::{self, Head, Outcome};
use crate::gather::{
    GATHER_VERSION, Lookup, PrepareRequest, Program, VisibleRequest, VisibleResponse,
};
use crate::golden::{Golden, has_every_variant};
use crate::host_error::HostError;
use crate::invocation::InvocationStatus;
use crate::journal::{
    FunctionCalls, HttpFilter, JOURNAL_VERSION, JournalPage, JournalQuery, JournalRange,
    JournalRequest, OriginFilter, UsedResource,
};
use crate::load::{LoadMessage, LoadReport};
use crate::rate_limit::{Charge, Charged, RATE_LIMIT_VERSION, RateLimitRule};
use crate::{ContentId, RequestId, Timestamp, Topic};

#[test]
fn golden_rate_limit_messages() {
    let golden = &mut Golden::open("rate_limit");
    let full_in = std::time::Duration::new(30, 5);
    let rule = RateLimitRule {
        requests: 2,
        window_seconds: 60,
    };
    let charge = Charge {
        namespace: namespace(),
        key: 7,
        rule,
        full_in,
    };
    check_record(golden, "charge", RATE_LIMIT_VERSION, &charge);
    let admitted = true;
    let charged = Charged { admitted, full_in };
    check_record(golden, "charged", RATE_LIMIT_VERSION, &charged);
}

#[test]
fn golden_messages_between_nodes() {
    let golden = &mut Golden::open("messages");
    let cid = ContentId::of(b"x");
    let requests = [
        ("blob-has", BlobRequest::Has { cid }),
        ("blob-read", BlobRequest::Read { cid, offset: 7 }),
        ("blob-hold", BlobRequest::Hold { cid, bytes: 9 }),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, request) in requests {
        check_record(golden, sample, BLOB_VERSION, &request);
    }
    let chunk = BlobChunk {
        total: 70_000,
        digest: 5,
        bytes: vec![1, 2, 3],
    };
    let replies = [
        ("blob-absent", BlobResponse::Absent),
        ("blob-here", BlobResponse::Present { bytes: 9 }),
        ("blob-chunk", BlobResponse::Chunk(chunk)),
        ("blob-held", BlobResponse::Held),
    ];
    has_every_variant(replies.iter().map(|(_, it)| it));
    for (sample, reply) in replies {
        check_record(golden, sample, BLOB_VERSION, &reply);
    }
    let topic = Topic::parse("room").unwrap();
    let commands = [
        ("client-send", ClientCommand::Send(ByteBuf::from(b"hi"))),
        (
            "client-send-as",
            ClientCommand::SendAs {
                frame: ByteBuf::from(b"hi"),
                binary: true,
            },
        ),
        ("client-bridge", ClientCommand::Bridge(topic.clone())),
        ("client-unbridge", ClientCommand::Unbridge(topic.clone())),
        (
            "client-set",
            ClientCommand::Set {
                topic: topic.clone(),
                key: "ada".into(),
                payload: ByteBuf::from(b"typing"),
                ttl_ms: -1,
            },
        ),
        (
            "client-clear",
            ClientCommand::Clear {
                topic,
                key: "ada".into(),
            },
        ),
    ];
    has_every_variant(commands.iter().map(|(_, it)| it));
    for (sample, order) in commands {
        let request = ClientRequest {
            namespace: namespace(),
            client: client(),
            command: order,
        };
        check_record(golden, sample, CLIENT_VERSION, &request);
    }
    let commands = [
        (
            "user-unbridge",
            UserCommand::Unbridge(Topic::parse("room").unwrap()),
        ),
        ("user-disconnect", UserCommand::Disconnect),
    ];
    has_every_variant(commands.iter().map(|(_, it)| it));
    for (sample, command) in commands {
        let request = UserRequest {
            namespace: namespace(),
            created_at: Some(crate::Timestamp(3)),
            user: "ada".into(),
            command,
        };
        check_record(golden, sample, CLIENT_VERSION, &request);
    }
    let responses = [
        ("client-done", ClientResponse::Done),
        ("client-full", ClientResponse::Full),
        (
            "client-failed",
            ClientResponse::Failed(HostError::unavailable("why").with_unknown_outcome()),
        ),
    ];
    has_every_variant(
        responses
            .iter()
            .map(|(_, it)| it)
            .chain([&ClientResponse::Retired]),
    );
    for (sample, response) in responses {
        check_record(golden, sample, CLIENT_VERSION, &response);
    }
    journal(golden);
    check_record(
        golden,
        "visible-request",
        GATHER_VERSION,
        &VisibleRequest { index: 300 },
    );
    check_record(
        golden,
        "visible-reply",
        GATHER_VERSION,
        &VisibleResponse { applied: 301 },
    );
    let module = cid;
    let function = function();
    check_record(
        golden,
        "prepare-request",
        GATHER_VERSION,
        &PrepareRequest { module },
    );
    let mut program = Program::new(module, function, Default::default());
    let without_env = golden.stored("snapshot-request", Vec::new);
    assert_eq!(
        Program::decode(&without_env).unwrap().as_ref(),
        Some(&program)
    );
    program.env.insert("KEY".into(), "value".into());
    golden.holds(
        "snapshot-request-with-env",
        &program.encode().unwrap(),
        |bytes| Program::decode(bytes).unwrap().unwrap().encode().unwrap(),
    );
    program.ends_at = Some(Lookup::Secret(crate::SecretName::parse("TOKEN").unwrap()));
    golden.holds(
        "snapshot-request-with-end",
        &program.encode().unwrap(),
        |bytes| Program::decode(bytes).unwrap().unwrap().encode().unwrap(),
    );
    program.args = vec!["-v".into()];
    golden.holds(
        "snapshot-request-with-args",
        &program.encode().unwrap(),
        |bytes| Program::decode(bytes).unwrap().unwrap().encode().unwrap(),
    );
    let load = LoadReport {
        running: 1,
        queued: 2,
        capacity: 3,
        latency_us: 70_000,
        closed: true,
    };
    let mut message = LoadMessage {
        report: load,
        cpu: Some(super::cpu_load()),
        waiting_calls: 0,
    };
    let without_calls = golden.stored("load-with-cpu", Vec::new);
    assert_eq!(LoadMessage::decode(&without_calls).unwrap(), message);
    message.waiting_calls = 300;
    golden.holds(
        "load-with-waiting-calls",
        &message.encode().unwrap(),
        |bytes| LoadMessage::decode(bytes).unwrap().encode().unwrap(),
    );
}

fn journal(golden: &mut Golden) {
    let query = JournalQuery {
        namespace: namespace(),
        function: Some(function()),
        limit: 50,
        after: Some("a".into()),
        before: Some("b".into()),
        request_id: Some(RequestId::from("r-1")),
        trace: Some(300),
        statuses: vec![InvocationStatus::Error, InvocationStatus::Timeout],
        version: Some(7),
        text: Some("4711".into()),
        http: HttpFilter::default(),
        slower_than: None,
        origin: OriginFilter::default(),
    };
    let http = HttpFilter {
        method: Some("GET".into()),
        path_prefix: Some("/cart".into()),
        statuses: vec![404..=404, 500..=599],
    };
    let range = JournalRange {
        namespace: namespace(),
        function: Some(function()),
        from: Some("a".into()),
        before: Some("b".into()),
    };
    let requests = [
        (
            "journal-search-origin",
            JournalRequest::SearchOrigin(
                query.clone(),
                http.clone(),
                None,
                OriginFilter {
                    node: Some("n1".into()),
                    user: Some("ada".into()),
                },
            ),
        ),
        (
            "journal-search-slow",
            JournalRequest::SearchSlow(
                query.clone(),
                http.clone(),
                std::time::Duration::from_millis(1_500),
            ),
        ),
        (
            "journal-search-http",
            JournalRequest::SearchHttp(query.clone(), http),
        ),
        (
            "journal-errors",
            JournalRequest::CallsWithErrors(namespace()),
        ),
        ("journal-search", JournalRequest::Search(query)),
        ("journal-delete", JournalRequest::Delete(range)),
        ("journal-sizes", JournalRequest::Sizes),
        ("journal-uses", JournalRequest::Uses(namespace())),
        (
            "journal-key-uses",
            JournalRequest::KeyUses(Some(namespace())),
        ),
        (
            "journal-note-key-uses",
            JournalRequest::NoteUses(vec![(
                namespace(),
                UsedResource::ApiKey("key_1".into()),
                Timestamp(7),
            )]),
        ),
        (
            "journal-note-uses",
            JournalRequest::NoteUses(vec![(
                namespace(),
                UsedResource::Function(function()),
                Timestamp(7),
            )]),
        ),
        (
            "journal-keep",
            JournalRequest::Keep(vec![serde_bytes::ByteBuf::from(vec![2, 3])]),
        ),
    ];
    has_every_variant(
        requests
            .iter()
            .map(|(_, it)| it)
            .chain([&JournalRequest::Retired]),
    );
    for (sample, request) in requests {
        check_record(golden, sample, JOURNAL_VERSION, &request);
    }
    let page = JournalPage {
        records: vec![ByteBuf::from(vec![1, 2, 3])],
        next: Some("a".into()),
        since: Some(Timestamp(5)),
    };
    check_record(golden, "journal-page", JOURNAL_VERSION, &page);
    let calls = FunctionCalls {
        count: 1,
        failed: 2,
        total_ms: 3,
        slowest_ms: 4,
        errors: 5,
    };
    check_record(
        golden,
        "journal-errors-reply",
        JOURNAL_VERSION,
        &vec![(function(), calls)],
    );
}

#[test]
fn golden_frames() {
    let mut golden = Golden::open("frames");
    let response = |outcome| Head::Response { id: 7, outcome };
    let request = Head::Request {
        id: 7,
        service: 6,
        timeout_ms: 1000,
    };
    let heads = [
        ("request", request),
        ("done", response(Outcome::Done)),
        ("declined", response(Outcome::Declined)),
        ("busy", response(Outcome::Busy)),
        ("cancel", Head::Cancel { id: 7 }),
    ];
    has_every_variant(heads.iter().map(|(_, it)| it));
    has_every_variant(heads.iter().filter_map(|(_, it)| match it {
        Head::Response { outcome, .. } => Some(outcome),
        _ => None,
    }));
    for (sample, head) in heads {
        let write = |head| {
            let mut out = Vec::new();
            frame::encode_head(head, 0, &mut out).unwrap();
            out
        };
        golden.holds(sample, &write(head), |bytes| {
            write(frame::decode_head(&bytes[frame::PREFIX..]).unwrap().0)
        });
    }
}

/// The messages of `INTERNAL_PORTS` in `actors/src/outbound/ports.rs`.
#[test]
fn golden_port_messages() {
    let golden = &mut Golden::open("ports");
    check_record(golden, "request", 1, &());
    check_record(golden, "response", 1, &vec![80u16, 9090]);
}
