//! Commands that change credentials.

use super::commands::wrapped;
use super::namespace;
use crate::command::{ApiKeyRecord, MetaCommand};
use crate::credentials::{
    ApiKeyOrigin, CredentialCommand, OperatorRecord, OperatorScope, Revocations, SealedSlot, Signed,
};
use crate::golden::has_every_variant;
use crate::sealed::SealedValue;
use crate::{SecretName, Timestamp};

pub(super) fn commands() -> impl Iterator<Item = (&'static str, MetaCommand)> {
    let issue = CredentialCommand::IssueApiKey {
        key: ApiKeyRecord {
            id: "key_2-read".into(),
            namespace: namespace(),
            hash: [3; 32],
            label: "ci".into(),
            created_at: Timestamp(4),
        },
        origin: ApiKeyOrigin {
            created_by: "somebody".into(),
            parent: Some("key_1-read-keys".into()),
            last_chars: "abcd".into(),
        },
    };
    let revoke_leaked = CredentialCommand::RevokeLeakedKey {
        namespace: namespace(),
        key_id: "key_2-read".into(),
    };
    let revoke_issued = |kind| CredentialCommand::RevokeIssued {
        namespace: namespace(),
        kind,
    };
    let restore = CredentialCommand::RestoreRevocations {
        namespace: namespace(),
        revocations: Revocations {
            tokens_epoch: Timestamp(5),
            urls_epoch: Timestamp(6),
            leaked_keys: [("key_2".to_owned(), Timestamp(7))].into(),
        },
    };
    let create_operator = CredentialCommand::CreateOperator(OperatorRecord {
        name: "ann".into(),
        hash: [8; 32],
        scopes: OperatorScope::ALL.to_vec(),
        expires_at: Some(Timestamp(9)),
        created_at: Timestamp(4),
        created_by: "operator".into(),
        last_chars: "abcd".into(),
    });
    let revoke_operator = CredentialCommand::RevokeOperator { name: "ann".into() };
    let put_sealed = |slot, replaces| CredentialCommand::PutSealed {
        namespace: namespace(),
        data_key: wrapped("k1"),
        slot,
        name: SecretName::parse("KEY").unwrap(),
        value: SealedValue {
            version: 5,
            nonce: vec![6; 12],
            ciphertext: vec![7; 4],
        },
        replaces,
    };
    let samples = [
        ("issue-api-key", issue),
        ("revoke-leaked-key", revoke_leaked),
        ("revoke-tokens", revoke_issued(Signed::Tokens)),
        ("revoke-urls", revoke_issued(Signed::Urls)),
        ("restore-revocations", restore),
        ("create-operator", create_operator),
        ("revoke-operator", revoke_operator),
        ("put-sealed-secret", put_sealed(SealedSlot::Secret, None)),
        (
            "put-sealed-setting",
            put_sealed(SealedSlot::Setting, Some(5)),
        ),
    ];
    has_every_variant(samples.iter().map(|(_, it)| it));
    samples
        .into_iter()
        .map(|(name, command)| (name, MetaCommand::Credentials(command)))
}
