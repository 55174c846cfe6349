//! Routes for file storage, KV and R2.

use orama_proto::api::kv_and_r2::{
    NewObjects, ObjectDeleted, ObjectInfo, ObjectPage, ObjectsStored, StoreList,
};
use orama_proto::api::storage::{
    FileList, FileStatus, FileUrl, FileUrlRequest, PinRequest, Pinned, Unpinned, UploadForm,
    Uploaded,
};

use super::*;
use parameters::storage::{
    CURSOR, DELIMITER, EXPIRES, FILE_LIST, FILE_NAME, KEEP_NAME, KEY, KEY_LIMIT, KEY_PREFIX,
    METADATA, PUBLIC_FILE, STORE, USAGE,
};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(POST, "/v1/storage/upload", Owner, APPLICATION, LimitClass::Standard)
        .calls("Upload", handler!(|api, call| api.upload(call).await))
        .with(&[&FILE_NAME, &KEEP_NAME])
        .takes(form::<UploadForm>)
        .returns("Uploads a file. After the response, the file is readable through any node.", &[(200, json::<Uploaded>)]),
    on(GET, "/v1/storage/get/{cid}", READ, Audit::Read, LimitClass::Standard)
        .calls("Download", handler!(|api, call| api.download(&call, false).await))
        .returns("Downloads a file, or the part given by a `Range` header. Returns 304 if `If-None-Match` matches its `ETag`.", &[(200, content), (206, content)]),
    on(GET, "/v1/storage/status/{cid}", READ, Audit::Read, LimitClass::Standard)
        .calls("FileStatus", handler!(|api, call| api.file_status(&call).await))
        .returns("Returns a file's metadata and the nodes that store it.", &[(200, json::<FileStatus>)]),
    on(GET, "/v1/storage/files", READ, Audit::Read, LimitClass::Sql)
        .calls("ListFiles", handler!(|api, call| api.list_files(&call, false).await))
        .with(FILE_LIST)
        .returns("Lists the files of the namespace.", &[(200, json::<FileList>)]),
    on(POST, "/v1/storage/pin", Owner, APPLICATION, LimitClass::Standard)
        .calls("Pin", handler!(|api, call| api.pin(call).await))
        .takes(json::<PinRequest>)
        .returns("Pins a file, which keeps it until it is unpinned.", &[(200, json::<Pinned>)]),
    on(DELETE, "/v1/storage/unpin/{cid}", Owner, Audit::Sampled("file.delete"), LimitClass::Standard)
        .calls("Unpin", handler!(|api, call| api.unpin(&call).await))
        .returns("Removes a file from the namespace.", &[(200, json::<Unpinned>)]),
    on(POST, "/v1/storage/url", Owner, Audit::Sampled("file.share"), LimitClass::Standard)
        .calls("FileUrl", handler!(|api, call| api.file_url(call).await))
        .takes(json::<FileUrlRequest>)
        .returns("Creates a signed URL for a file, permanent or expiring, that works without a credential.", &[(200, json::<FileUrl>)]),
    on(GET, "/v1/files/{namespace}/{cid}", AnyCredential, Audit::Read, LimitClass::Standard)
        .calls("PublicFile", handler!(|api, call| api.public_file(&call).await))
        .kind(RouteKind::PublicFile)
        .with(PUBLIC_FILE)
        .returns("Downloads a file by its signed URL. Supports `Range` and `ETag`.", &[(200, content), (206, content)]),
    on(GET, "/v1/objects/stores", READ, Audit::Read, LimitClass::Sql)
        .calls("ListStores", handler!(|api, call| api.list_stores(&call).await))
        .with(&[&USAGE])
        .returns("Lists the KV namespaces and R2 buckets that have keys.", &[(200, json::<StoreList>)]),
    on(GET, "/v1/objects/keys", READ, Audit::Read, LimitClass::Sql)
        .calls("ListObjects", handler!(|api, call| api.list_objects(&call).await))
        .with(&[&STORE, &KEY_PREFIX, &DELIMITER, &CURSOR, &KEY_LIMIT])
        .returns("Lists the keys of a KV namespace or an R2 bucket.", &[(200, json::<ObjectPage>)]),
    on(GET, "/v1/objects/value", READ, Audit::Read, LimitClass::Standard)
        .calls("GetObject", handler!(|api, call| api.get_object(&call).await))
        .with(&[&STORE, &KEY])
        .returns("Downloads a KV value or an R2 object. Supports `Range` and `ETag`.", &[(200, content), (206, content)]),
    on(PUT, "/v1/objects/value", Owner, APPLICATION, LimitClass::Standard)
        .calls("PutObject", handler!(|api, call| api.put_object(call).await))
        .with(&[&STORE, &KEY, &METADATA, &EXPIRES])
        .takes(content)
        .returns("Writes a KV value or an R2 object of up to 1 GiB.", &[(200, json::<ObjectInfo>)]),
    on(POST, "/v1/objects/values", Owner, APPLICATION, LimitClass::Standard)
        .calls("PutObjects", handler!(|api, call| api.put_objects(call).await))
        .with(&[&STORE])
        .takes(json::<NewObjects>)
        .returns("Writes many small KV values or R2 objects, all or none.", &[(200, json::<ObjectsStored>)]),
    on(DELETE, "/v1/objects/value", Owner, Audit::Sampled("object.delete"), LimitClass::Standard)
        .calls("DeleteObject", handler!(|api, call| api.delete_object(&call).await))
        .with(&[&STORE, &KEY])
        .returns("Deletes a KV value or an R2 object, if it exists.", &[(200, json::<ObjectDeleted>)]),
];
