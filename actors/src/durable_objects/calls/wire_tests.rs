//! Golden samples of the messages between nodes.

use orama_proto::durable_objects::{ClassId, ObjectId};
use orama_proto::{Namespace, Timestamp};

use super::*;
use crate::durable_objects::store::StagedRows;
use crate::golden::{Golden, has_every_variant};

fn holds<T: Serialize + DeserializeOwned>(golden: &mut Golden, sample: &str, message: &T) {
    golden.holds(sample, &encode(message), |bytes| {
        encode(&decode::<T>(bytes).unwrap()).to_vec()
    });
}

#[test]
fn golden_object_calls() {
    let mut golden = Golden::open("object-calls");
    let head = CallHead {
        name: Some("room".into()),
        label: "fetch".into(),
        request_id: RequestId::from("r1"),
        parent: TraceParent::parse("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"),
        depth: Depth {
            triggers: 2,
            calls: 1,
        },
        chain: Chain::default().followed_by(ObjectId([4; 32])),
        follows: Some(Generation(8)),
        instance: Some(9),
        has_body: true,
        is_upgrade: false,
        has_successor: false,
    };
    let actions = [
        ("call", Action::Call(Box::new(head))),
        ("delete", Action::Delete),
        ("retry-alarm", Action::RetryAlarm),
        (
            "import",
            Action::Import(StagedObject {
                rows: StagedRows {
                    storage: 6,
                    batches: 2,
                },
                name: Some("room".into()),
                alarm: Some(7),
            }),
        ),
    ];
    has_every_variant(actions.iter().map(|(_, it)| it));
    for (sample, action) in actions {
        let request = Request {
            database: DatabaseId {
                namespace: Namespace::parse("shop").unwrap(),
                created_at: Timestamp(5),
            },
            key: ObjectKey {
                class: ClassId(7),
                id: ObjectId([3; 32]),
            },
            action,
        };
        holds(&mut golden, sample, &request);
    }
    let head = Response::Head {
        instance: 9,
        was_reset: false,
        has_body: true,
        has_socket: false,
    };
    let responses = [
        ("delivered", Response::Delivered(Generation(8))),
        ("not-owner", Response::NotOwner),
        ("unknown-class", Response::UnknownClass),
        ("failed", Response::Failed(CallFailure::retryable("no"))),
        ("head", head),
        ("data", Response::Data),
        ("end", Response::End),
        ("deleted", Response::Maintained { had_storage: true }),
        (
            "out-of-memory",
            Response::OutOfMemory(CallFailure::permanent("no"), 128),
        ),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        holds(&mut golden, sample, &response);
    }
}
