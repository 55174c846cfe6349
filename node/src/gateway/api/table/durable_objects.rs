//! Routes for managing Durable Objects.

use orama_actors::durable_objects::admin::ObjectFilter;
use orama_proto::api::Message;
use orama_proto::api::durable_objects::{
    DurableClassList, DurableKeyPage, DurableObjectDeleted, DurableObjectImported,
    DurableObjectPage,
};

use super::*;
use parameters::durable_objects::{AFTER_KEY, AFTER_OBJECT, CONFIRM, ID, LIMIT, NAME, PREFIX};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/durable-objects/classes", READ, Audit::Read, LimitClass::Sql)
        .calls("ListDurableClasses", handler!(|api, call| api.durable_classes(&call).await))
        .returns("Lists the Durable Object classes of the namespace, with the number and size of their objects.", &[(200, json::<DurableClassList>)]),
    on(DELETE, "/v1/durable-objects/classes/{function}/{class}", Owner, Audit::Request("durable_object.delete_class"), LimitClass::Standard)
        .calls("DeleteDurableClass", handler!(|api, call| api.delete_durable_class(&call).await))
        .strict()
        .with(&[&CONFIRM])
        .returns("Permanently deletes a class with all its objects. Returns 409 while its function declares it.", &[(200, json::<Message>)]),
    on(GET, "/v1/durable-objects/classes/{function}/{class}/objects", READ, Audit::Read, LimitClass::Sql)
        .calls("ListDurableObjects", handler!(|api, call| api.durable_objects(&call, ObjectFilter::All).await))
        .with(&[&LIMIT, &AFTER_OBJECT])
        .returns("Lists the objects of a class that have stored data or an alarm.", &[(200, json::<DurableObjectPage>)]),
    on(GET, "/v1/durable-objects/classes/{function}/{class}/exhausted-alarms", READ, Audit::Read, LimitClass::Sql)
        .calls("ListExhaustedAlarms", handler!(|api, call| api.durable_objects(&call, ObjectFilter::ExhaustedAlarms).await))
        .with(&[&LIMIT, &AFTER_OBJECT])
        .returns("Lists the objects of a class whose alarm has failed its last retry within 14 days.", &[(200, json::<DurableObjectPage>)]),
    on(POST, "/v1/durable-objects/classes/{function}/{class}/object/alarm/retry", Owner, Audit::Request("durable_object.retry_alarm"), LimitClass::Standard)
        .calls("RetryExhaustedAlarm", handler!(|api, call| api.retry_durable_alarm(&call).await))
        .with(&[&ID, &NAME])
        .returns("Schedules an exhausted alarm again, with all its retries. Returns 404 if the object has none.", &[(200, json::<Message>)]),
    on(DELETE, "/v1/durable-objects/classes/{function}/{class}/object", Owner, Audit::Request("durable_object.delete"), LimitClass::Standard)
        .calls("DeleteDurableObject", handler!(|api, call| api.delete_durable_object(&call).await))
        .strict()
        .with(&[&ID, &NAME])
        .returns("Resets an object, and permanently deletes its keys, SQL database and alarm.", &[(200, json::<DurableObjectDeleted>)]),
    on(GET, "/v1/durable-objects/classes/{function}/{class}/object/keys", READ, Audit::Read, LimitClass::Sql)
        .calls("ListDurableObjectKeys", handler!(|api, call| api.durable_object_keys(&call).await))
        .with(&[&ID, &NAME, &PREFIX, &LIMIT, &AFTER_KEY])
        .returns("Reads the key-value storage of an object.", &[(200, json::<DurableKeyPage>)]),
    on(GET, "/v1/durable-objects/classes/{function}/{class}/object/export", READ, Audit::Request("durable_object.export"), LimitClass::Sql)
        .calls("ExportDurableObject", handler!(|api, call| api.export_durable_object(&call).await))
        .with(&[&ID, &NAME])
        .returns(
            "Downloads the SQL database of an object as an SQLite file, which does not include its keys. From 4 MiB, the response may be cut off if the object writes meanwhile.",
            &[(200, database)],
        ),
    on(GET, "/v1/durable-objects/classes/{function}/{class}/object/archive", READ, Audit::Request("durable_object.export"), LimitClass::Sql)
        .calls("ExportDurableObjectArchive", handler!(|api, call| api.export_object_archive(&call).await))
        .with(&[&ID, &NAME])
        .returns("Downloads one state of an object's SQL database, keys and alarm as a tar archive, also while it writes.", &[(200, archive)]),
    on(PUT, "/v1/durable-objects/classes/{function}/{class}/object/archive", Owner, Audit::Request("durable_object.import"), LimitClass::Sql)
        .calls("ImportDurableObjectArchive", handler!(|api, call| api.import_object_archive(call).await))
        .strict()
        .with(&[&ID, &NAME])
        .takes(archive)
        .returns("Resets an object, and atomically replaces its SQL database, keys and alarm with those of an archive.", &[(200, json::<DurableObjectImported>)]),
];
