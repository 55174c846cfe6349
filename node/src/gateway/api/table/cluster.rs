//! Routes for operating the cluster.

use orama_proto::api::affected::AffectedList;
use orama_proto::api::data_keys::DataKeyRotation;
use orama_proto::api::database::DatabaseList;
use orama_proto::api::node::ConsoleLink;
use orama_proto::api::signing::{RotateSigningRequest, SigningKeyList, SigningRotation};
use orama_proto::api::warnings::WarningList;
use orama_proto::api::{
    ActorList, ClusterStatus, DataGroupsRequest, DrainRequest, LeaveRequest, LeaveResponse,
    MasterKeyStatus, Message, RegisterValue, TransferRequest,
};

use super::*;
use parameters::cluster::{UNDO, WITHOUT};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/admin/master-key", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("MasterKeyStatus", handler!(|api, call| api.master_key_status(&call).await))
        .returns("Reports which master keys are in use, the age of the oldest data key, and unfinished data key rotations.", &[(200, json::<MasterKeyStatus>)]),
    on(POST, "/v1/admin/master-key/rotate", Admin, Audit::Change("master_key.rotate"), LimitClass::Standard)
        .calls("RotateMasterKey", handler!(|api, call| api.rotate_master_key(&call).await))
        .returns("Rewraps all stored keys with the newest master key.", &[(200, json::<MasterKeyStatus>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/data-key/rotate", Admin, Audit::Change("data_key.rotate"), LimitClass::Standard)
        .calls("RotateDataKey", handler!(|api, call| api.rotate_data_key(&call).await))
        .returns("Replaces a namespace's data key, and encrypts its secrets with the new key. Finishes an interrupted rotation first.", &[(200, json::<DataKeyRotation>)]),
    on(GET, "/v1/admin/signing-keys", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("SigningKeys", handler!(|api, call| api.signing_keys(&call).await))
        .returns("Lists the keys that sign and verify tokens and URLs, without their secrets.", &[(200, json::<SigningKeyList>)]),
    on(POST, "/v1/admin/signing-keys/rotate", Admin, Audit::Change("signing_key.rotate"), LimitClass::Standard)
        .calls("RotateSigningKeys", handler!(|api, call| api.rotate_signing_keys(call).await))
        .takes(json::<RotateSigningRequest>)
        .returns("Replaces the keys that sign tokens and URLs. The earlier keys verify until they retire.", &[(200, json::<SigningRotation>)]),

    on(GET, "/v1/admin/actors", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Actors", handler!(|api, _| api.actors().await))
        .returns("Lists the long-lived actors of the node that handles the request.", &[(200, json::<ActorList>)]),

    on(POST, "/v1/admin/console/link", Admin, Audit::Request("console.link"), LimitClass::Standard)
        .calls("ConsoleLink", handler!(|api, _| api.console_link()))
        .returns("Creates a sign-in link for the web console. Returns 404 except under `orama dev`.", &[(200, json::<ConsoleLink>)]),
    on(GET, "/v1/admin/warnings", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Warnings", handler!(|api, _| api.warnings().await))
        .returns("Lists the cluster's problems, with advice and commands that fix them.", &[(200, json::<WarningList>)]),
    on(GET, "/v1/admin/affected", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Affected", handler!(|api, _| api.affected().await))
        .returns("Lists the functions and namespaces that the changed defaults of this release may affect.", &[(200, json::<AffectedList>)]),
    on(GET, "/v1/admin/cluster", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ClusterStatus", handler!(|api, call| api.cluster_status(&call).await))
        .with(&[&WITHOUT])
        .returns("Returns the cluster's members and Raft groups.", &[(200, json::<ClusterStatus>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/drain", Admin, Audit::Change("node.drain"), LimitClass::Standard)
        .calls("DrainNode", handler!(|api, call| api.drain_node(call).await))
        .with(&[&UNDO])
        .takes(json::<DrainRequest>)
        .returns("Drains a node: moves work and Raft leadership to other nodes.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/cluster/nodes/{node}/leave", Admin, Audit::Change("node.leave"), LimitClass::Standard)
        .calls("RemoveNode", handler!(|api, call| api.remove_node(call).await))
        .takes(json::<LeaveRequest>)
        .returns(
            "Removes a node from the cluster. Returns 202 while its data is still being moved, and 409 if it is unreachable and may have the only copy of some data.",
            &[(200, json::<LeaveResponse>), (202, json::<LeaveResponse>)],
        ),
    on(PUT, "/v1/admin/cluster/data-groups", Admin, Audit::Change("group.add"), LimitClass::Standard)
        .calls("SetDataGroups", handler!(|api, call| api.set_data_groups(call).await))
        .takes(json::<DataGroupsRequest>)
        .returns("Raises the number of data groups. New namespaces then go to the group with the fewest.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/cluster/groups/{group}/transfer", Admin, Audit::Request("group.transfer"), LimitClass::Standard)
        .calls("TransferGroup", handler!(|api, call| api.transfer_group(call).await))
        .takes(json::<TransferRequest>)
        .returns("Transfers the leadership of a Raft group to a node.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/data-1/registers/last-backup", Admin, Audit::Read, LimitClass::Standard)
        .calls("GetLastBackup", handler!(|api, _| api.get_last_backup().await))
        .returns("Reads when the last complete backup started, in Unix microseconds.", &[(200, json::<RegisterValue>)]),
    on(PUT, "/v1/admin/cluster/groups/data-1/registers/last-backup", OPERATOR_BACKUP, Audit::Exempt("the backup's exports are recorded"), LimitClass::Standard)
        .calls("SetLastBackup", handler!(|api, call| api.set_last_backup(call).await))
        .takes(json::<RegisterValue>)
        .returns("Records when a complete backup started, for the warning and the metric about its age.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Audit::Read, LimitClass::Standard)
        .calls("GetRegister", handler!(|api, call| api.get_register(&call).await))
        .returns("Reads a register, a replicated value for testing a cluster's consistency.", &[(200, json::<RegisterValue>)]),
    on(PUT, "/v1/admin/cluster/groups/{group}/registers/{key}", Admin, Audit::Exempt("registers only hold values for consistency tests"), LimitClass::Standard)
        .calls("SetRegister", handler!(|api, call| api.set_register(call).await))
        .takes(json::<RegisterValue>)
        .returns("Writes a register.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/cluster/groups/{group}/databases", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("GroupDatabases", handler!(|api, call| api.group_databases(&call).await))
        .returns("Lists the databases of a data group on every replica.", &[(200, json::<DatabaseList>)]),
];
