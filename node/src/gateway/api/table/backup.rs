//! Routes for backup and restore.

use orama_proto::api::storage::{FileList, UploadForm, Uploaded};
use orama_proto::api::{Message, RestoredKeys, RestoredModule, RestoredNamespace};

use super::*;
use parameters::USED;
use parameters::backup::{BACKUP_KEY, DEFAULT_LIMITS, LOST_MODULES, SNAPSHOT_AGE, UNLESS_VERSION};
use parameters::storage::{FILE_AFTER, FILE_LIMIT, FILE_PREFIX};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/admin/backup/keys", OPERATOR_BACKUP, Audit::Request("backup.keys"), LimitClass::Standard)
        .calls("BackupKeys", handler!(|api, call| api.backup_keys(&call).await))
        .with(&[&BACKUP_KEY])
        .returns("Exports the keys that hash API keys and sign URLs, encrypted with the backup key.", &[(200, content)]),
    on(GET, "/v1/admin/backup/platform", OPERATOR_BACKUP, Audit::Request("backup.platform"), LimitClass::Standard)
        .calls("BackupPlatform", handler!(|api, _| api.backup_platform().await))
        .returns("Exports the platform's database, which holds usage and the audit log.", &[(200, database)]),
    on(GET, "/v1/admin/backup/modules/{cid}", OPERATOR_BACKUP, Audit::Sampled("backup.module"), LimitClass::Standard)
        .calls("BackupModule", handler!(|api, call| api.backup_module(&call).await))
        .returns("Exports the module of a function.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}", OPERATOR_BACKUP, Audit::Request("namespace.backup"), LimitClass::Standard)
        .calls("BackupNamespace", handler!(|api, call| api.backup_namespace(&call).await))
        .with(&[&BACKUP_KEY])
        .returns("Exports the functions, secrets and triggers of a namespace as one record.", &[(200, content)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/database", OPERATOR_BACKUP, Audit::Request("backup.database"), LimitClass::Standard)
        .calls("BackupDatabase", handler!(|api, call| api.backup_database(&call).await))
        .with(&[&UNLESS_VERSION])
        .returns("Exports the database of a namespace, including its queued events.", &[(200, database)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files", OPERATOR_BACKUP, Audit::Sampled("backup.file"), LimitClass::Standard)
        .calls("BackupFiles", handler!(|api, call| api.list_files(&api.as_owner(call).await?, true).await))
        .with(&[&FILE_PREFIX, &FILE_LIMIT, &FILE_AFTER, &USED, &SNAPSHOT_AGE])
        .returns("Lists the files of a namespace.", &[(200, json::<FileList>)]),
    on(GET, "/v1/admin/backup/namespaces/{namespace}/files/{cid}", OPERATOR_BACKUP, Audit::Sampled("backup.file"), LimitClass::Standard)
        .calls("BackupFile", handler!(|api, call| api.download(&api.as_owner(call).await?, true).await))
        .returns("Exports a file of a namespace.", &[(200, content)]),
    on(POST, "/v1/admin/restore/keys", Admin, Audit::Change("restore.keys"), LimitClass::Standard)
        .calls("RestoreKeys", handler!(|api, call| api.restore_keys(call).await))
        .with(&[&BACKUP_KEY])
        .takes(content)
        .returns("Makes an empty cluster accept the API keys and signed URLs of the cluster that was backed up.", &[(200, json::<RestoredKeys>)]),
    on(POST, "/v1/admin/restore/new-keys", Admin, Audit::Change("restore.keys"), LimitClass::Standard)
        .calls("RestoreWithNewKeys", handler!(|api, call| api.restore_with_new_keys(call).await))
        .takes(content)
        .returns("Makes sure that the cluster shares no key with the cluster that was backed up.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/platform", Admin, Audit::Sampled("restore.platform"), LimitClass::Standard)
        .calls("RestorePlatform", handler!(|api, call| api.restore_platform(call).await))
        .takes(content)
        .returns("Adds usage and audit records from a backup. Existing records stay unchanged.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/modules", Admin, RESTORE_PART, LimitClass::Standard)
        .calls("RestoreModule", handler!(|api, call| api.restore_module(call).await))
        .takes(content)
        .returns("Uploads the module of a function, which must be restored within an hour.", &[(200, json::<RestoredModule>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}", Admin, Audit::FirstChange("namespace.restore"), LimitClass::Standard)
        .calls("RestoreNamespace", handler!(|api, call| api.restore_namespace(call).await))
        .with(&[&BACKUP_KEY, &DEFAULT_LIMITS, &LOST_MODULES])
        .takes(content)
        .returns("Creates a paused namespace from an exported namespace record.", &[(201, json::<RestoredNamespace>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/database", Admin, RESTORE_PART, LimitClass::Standard)
        .calls("RestoreDatabaseFile", handler!(|api, call| api.restore_database_file(call).await))
        .takes(content)
        .returns("Installs an exported database in a namespace that is being restored. Never send a file that a tenant supplied.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/files", Admin, RESTORE_PART, LimitClass::Standard)
        .calls("RestoreFile", handler!(|api, call| api.upload(api.as_restorer(call).await?).await))
        .takes(form::<UploadForm>)
        .returns("Like `/v1/storage/upload`, for a namespace that is being restored.", &[(200, json::<Uploaded>)]),
    on(POST, "/v1/admin/restore/namespaces/{namespace}/done", Admin, Audit::FirstChange("restore.done"), LimitClass::Standard)
        .calls("EndRestore", handler!(|api, call| api.end_restore(&call).await))
        .returns("Marks the restore as complete. The namespace stays paused.", &[(200, json::<Message>)]),
];
