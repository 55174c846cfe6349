//! Tests of how credentials are classified and verified.

use orama_proto::credentials::OperatorScope;

use super::*;

/// API keys, and namespaces with the times of their creation.
struct FakeDirectory(Vec<Arc<ApiKeyRecord>>, Vec<(Namespace, Timestamp)>);
impl Directory for FakeDirectory {
    fn api_key(&self, hash: &[u8; 32]) -> Option<Arc<ApiKeyRecord>> {
        self.0.iter().find(|k| k.hash == *hash).cloned()
    }
    fn has_key(&self, namespace: &Namespace, id: &str) -> bool {
        let mut keys = self.0.iter();
        keys.any(|key| key.namespace == *namespace && key.id == id)
    }
    fn operator(&self, _: &[u8; 32]) -> Option<Arc<OperatorRecord>> {
        None
    }
    fn read_issuer<T>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T> {
        let entry = self.1.iter().find(|(name, _)| name == namespace)?;
        Some(read(entry.1, &Revocations::default()))
    }
}

/// A directory in which every namespace exists since [`BORN`], without API keys.
#[derive(Default)]
struct RevokingDirectory {
    revocations: Revocations,
    operator: Option<Arc<OperatorRecord>>,
}
impl Directory for RevokingDirectory {
    fn api_key(&self, _: &[u8; 32]) -> Option<Arc<ApiKeyRecord>> {
        None
    }
    fn has_key(&self, _: &Namespace, _: &str) -> bool {
        false
    }
    fn operator(&self, hash: &[u8; 32]) -> Option<Arc<OperatorRecord>> {
        self.operator.clone().filter(|record| record.hash == *hash)
    }
    fn read_issuer<T>(
        &self,
        _: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T> {
        Some(read(BORN, &self.revocations))
    }
}

const BORN: Timestamp = Timestamp(1);

fn bound_to(born: Timestamp, key_id: Option<String>) -> TokenBinding {
    TokenBinding {
        born,
        key_id,
        provenance: Provenance::default(),
    }
}

fn user_token(identity: &Identity, epoch: u64, keys: &[&str]) -> Zeroizing<String> {
    let ns = Namespace::parse("shop").unwrap();
    let mut binding = bound_to(BORN, None);
    binding.provenance.epoch = epoch;
    binding.provenance.keys = keys.iter().map(ToString::to_string).collect();
    let ttl = Duration::from_secs(60);
    identity
        .mint(&ns, binding, "ada", BTreeMap::new(), ttl)
        .unwrap()
}

fn identity(admin: &str) -> Identity {
    Identity::new(&PlatformKeys::generate(), admin).unwrap()
}

/// Registers a key, and returns its record.
fn key_record(identity: &Identity, ns: &Namespace, key: &str) -> Arc<ApiKeyRecord> {
    Arc::new(ApiKeyRecord {
        id: new_key_id(KeyLimits::NONE),
        namespace: ns.clone(),
        hash: identity.hash(key),
        label: String::new(),
        created_at: Timestamp::now(),
    })
}

#[test]
fn each_kind_of_credential_maps_to_its_principal() {
    let identity = identity("operator");
    let ns = Namespace::parse("default").unwrap();
    let key = new_key(&ns);
    let record = key_record(&identity, &ns, &key);
    let born = Timestamp::now();
    let directory = FakeDirectory(vec![Arc::clone(&record)], vec![(ns.clone(), born)]);
    let check = |text: &str| identity.authenticate(&directory, text);
    assert_eq!(check("operator"), Ok(Principal::Admin));
    let by_key = Principal::ApiKey {
        namespace: ns.clone(),
        key_id: record.id.clone(),
    };
    assert_eq!(check(&key), Ok(by_key));
    let custom = BTreeMap::from([("role".to_owned(), "x".to_owned())]);
    let ttl = Duration::from_secs(60);
    let binding = |key_id| bound_to(born, key_id);
    let mint = |binding| identity.mint(&ns, binding, "0xabc", custom.clone(), ttl);
    let token = mint(binding(None)).unwrap();
    let by_token = Principal::Jwt {
        namespace: ns.clone(),
        subject: "0xabc".into(),
        claims: custom.clone(),
    };
    assert_eq!(check(&token), Ok(by_token));
    let description = identity.describe_token(&token).unwrap();
    assert_eq!(description.issuer.as_deref(), Some("orama-gateway"));
    assert_eq!(description.subject.as_deref(), Some("0xabc"));
    let long = "x".repeat(CREDENTIAL_MAX_BYTES + 1);
    let other_ns = key.replace(":default", ":other");
    for bad in ["", "operatoR", "a.b.c", &long, "ak_x:default", &other_ns] {
        assert_eq!(check(bad).unwrap_err().code, ErrorCode::Unauthorized);
    }
    // A token is invalid once its namespace is deleted.
    let empty = FakeDirectory(vec![], vec![]);
    assert!(identity.authenticate(&empty, &token).is_err());
    // It is also invalid in a later namespace with the same name.
    let recreated = FakeDirectory(vec![], vec![(ns.clone(), Timestamp(born.0 + 1))]);
    assert!(identity.authenticate(&recreated, &token).is_err());
    // A token that was issued for an API key is revoked with that key.
    let key_token = mint(binding(Some(record.id.clone()))).unwrap();
    assert_eq!(check(&key_token).unwrap().claim(KEY_CLAIM), record.id);
    let revoked = FakeDirectory(vec![], vec![(ns.clone(), born)]);
    assert!(identity.authenticate(&revoked, &token).is_ok());
    assert!(identity.authenticate(&revoked, &key_token).is_err());
}

/// A stale directory, which the test updates when a confirmation is requested.
struct OutdatedDirectory(parking_lot::Mutex<FakeDirectory>);
impl Directory for OutdatedDirectory {
    fn api_key(&self, hash: &[u8; 32]) -> Option<Arc<ApiKeyRecord>> {
        self.0.lock().api_key(hash)
    }
    fn has_key(&self, namespace: &Namespace, id: &str) -> bool {
        self.0.lock().has_key(namespace, id)
    }
    fn operator(&self, _: &[u8; 32]) -> Option<Arc<OperatorRecord>> {
        None
    }
    fn read_issuer<T>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T> {
        self.0.lock().read_issuer(namespace, read)
    }
}

#[test]
fn user_named_like_the_namespace_cannot_manage_it() {
    let identity = identity("operator");
    let ns = Namespace::parse("shop").unwrap();
    let record = key_record(&identity, &ns, &new_key(&ns));
    let born = Timestamp::now();
    let is_valid = |subject: &str, binding: &Option<TokenBinding>| {
        let directory = FakeDirectory(vec![Arc::clone(&record)], vec![(ns.clone(), born)]);
        let ttl = Duration::from_secs(60);
        let any = bound_to(born, None);
        let token = identity.mint(&ns, any, subject, BTreeMap::new(), ttl);
        let claims = Claims {
            binding: binding.clone(),
            ..identity.tokens.verify(&token.unwrap()).unwrap()
        };
        standing(&directory, &ns, &claims) == Standing::Valid
    };
    let binding = |key_id| Some(bound_to(born, key_id));
    for (subject, binding, expected) in [
        ("shop", binding(Some(record.id.clone())), true),
        ("shop", binding(None), false),
        ("shop", None, false),
        ("ada", binding(None), true),
        ("ada", None, true),
    ] {
        assert_eq!(
            is_valid(subject, &binding),
            expected,
            "{subject} {binding:?}"
        );
    }
}

#[tokio::test]
async fn only_well_formed_unknown_credentials_are_confirmed_with_the_leader() {
    let identity = Arc::new(identity("operator"));
    let current = || Arc::clone(&identity);
    let ns = Namespace::parse("default").unwrap();
    let key = new_key(&ns);
    let record = key_record(&identity, &ns, &key);
    let ttl = Duration::from_secs(60);
    let entry = (ns.clone(), Timestamp::now());
    let binding = bound_to(entry.1, None);
    let token = identity
        .mint(&ns, binding, "0xabc", BTreeMap::new(), ttl)
        .unwrap();
    let confirmations = std::cell::Cell::new(0);
    let stale = OutdatedDirectory(parking_lot::Mutex::new(FakeDirectory(vec![], vec![])));
    let check = async |text: &str| {
        confirmations.set(0);
        let confirm = || {
            confirmations.set(1);
            let mut directory = stale.0.lock();
            *directory = FakeDirectory(vec![Arc::clone(&record)], vec![entry.clone()]);
            std::future::ready(Ok(()))
        };
        let result = Identity::authenticate_confirmed(current, &stale, text, confirm).await;
        (result.is_ok(), confirmations.get())
    };
    let short = "ak_short:default";
    let other_ns = key.replace(":default", ":Not A Name");
    let bad_signature = format!("{}x", *token);
    for bad in ["", "operatoR", "a.b.c", short, &other_ns, &bad_signature] {
        assert_eq!(check(bad).await, (false, 0), "{bad}");
    }
    assert_eq!(check("operator").await, (true, 0));
    assert_eq!(check(&key).await, (true, 1));
    assert_eq!(check(&key).await, (true, 0));
    assert_eq!(check(&token).await, (true, 0));
    // A key that does not exist costs one request to the leader, and is rejected.
    assert_eq!(check(&new_key(&ns)).await, (false, 1));
    // A token of a namespace that was just made.
    *stale.0.lock() = FakeDirectory(vec![], vec![]);
    assert_eq!(check(&token).await, (true, 1));
    // Without the leader's response, validity is unknown.
    let empty = OutdatedDirectory(parking_lot::Mutex::new(FakeDirectory(vec![], vec![])));
    let unavailable = || std::future::ready(Err(ApiError::new(ErrorCode::ServiceUnavailable, "")));
    let result = Identity::authenticate_confirmed(current, &empty, &key, unavailable).await;
    assert_eq!(result.unwrap_err().code, ErrorCode::ServiceUnavailable);
}

#[test]
fn admin_token_may_contain_dots_but_must_not_be_empty() {
    let directory = FakeDirectory(vec![], vec![]);
    let dotted = identity("a.b.c");
    assert_eq!(
        dotted.authenticate(&directory, "a.b.c"),
        Ok(Principal::Admin)
    );
    assert!(Identity::new(&PlatformKeys::generate(), "").is_err());
}

#[test]
fn hashes_depend_on_the_pepper() {
    assert_ne!(identity("a").hash("k"), identity("a").hash("k"));
}

#[test]
fn earlier_key_verifies_and_is_published_until_it_retires() {
    let directory = RevokingDirectory::default();
    let original_keys = PlatformKeys::generate();
    let original = Identity::new(&original_keys, "operator").unwrap();
    let old_token = user_token(&original, 0, &[]);
    let grant = original.grant(&old_token).unwrap();
    let hour = Duration::from_secs(3600);
    let now = Timestamp::now();
    let retired = Err(TokenRevoked::SigningKey);
    for (rotated_at, retire_after, expected) in [
        (now, hour, Ok(Some(Timestamp(now.0 + 3_600_000_000)))),
        (Timestamp::ago(2 * hour), hour, retired),
        (now, Duration::ZERO, retired),
    ] {
        let mut keys = original_keys.clone();
        keys.rotate(Signed::Tokens, rotated_at, retire_after)
            .unwrap();
        let rotated = Identity::new(&keys, "operator").unwrap();
        assert_eq!(rotated.check_grant(&directory, &grant), expected);
        let is_accepted = rotated.authenticate(&directory, &old_token).is_ok();
        assert_eq!(is_accepted, expected.is_ok());
        let published = rotated.jwks()["keys"].as_array().unwrap().clone();
        assert_eq!(published.contains(&original.jwks()["keys"][0]), is_accepted);

        let new_token = user_token(&rotated, 0, &[]);
        assert!(rotated.authenticate(&directory, &new_token).is_ok());
        // A node that has not applied the rotation catches up before it rejects the new token.
        assert!(original.authenticate(&directory, &new_token).is_err());
        assert!(original.may_be_new(&directory, &new_token));
    }
}

#[tokio::test]
async fn token_of_a_new_key_is_checked_with_the_keys_after_catching_up() {
    let mut keys = PlatformKeys::generate();
    let lagging = Arc::new(Identity::new(&keys, "operator").unwrap());
    keys.rotate(Signed::Tokens, Timestamp::now(), Duration::ZERO)
        .unwrap();
    let rotated = Arc::new(Identity::new(&keys, "operator").unwrap());
    let token = user_token(&rotated, 0, &[]);
    let node = std::cell::RefCell::new(lagging);
    let current = || Arc::clone(&node.borrow());
    let catch_up = || {
        node.replace(rotated);
        std::future::ready(Ok(()))
    };
    let directory = RevokingDirectory::default();
    let principal = Identity::authenticate_confirmed(current, &directory, &token, catch_up).await;
    assert_eq!(principal.unwrap().end_user(), Some("ada"));
}

#[test]
fn revoked_token_is_rejected_locally_and_a_later_epoch_is_confirmed() {
    let identity = identity("operator");
    let mut directory = RevokingDirectory::default();
    directory.revocations.tokens_epoch = Timestamp(5);
    directory.revocations.leaked_keys = [("key_bad".to_owned(), Timestamp(6))].into();
    for (epoch, keys, is_valid, may_be_new) in [
        (5, ["key_a", "key_b"], true, false),
        (5, ["key_a", "key_bad"], false, false),
        (0, ["key_a", "key_b"], false, false),
        (7, ["key_a", "key_b"], false, true),
    ] {
        let token = user_token(&identity, epoch, &keys);
        assert_eq!(identity.authenticate(&directory, &token).is_ok(), is_valid);
        assert_eq!(identity.may_be_new(&directory, &token), may_be_new);
        let grant = identity.grant(&token).unwrap();
        assert_eq!(identity.check_grant(&directory, &grant).is_ok(), is_valid);
    }
}

#[test]
fn operator_token_is_valid_until_it_expires() {
    let identity = identity("operator");
    let token = operator_token::new_token();
    let check = |expires_at, token_text: &str| {
        let record = OperatorRecord {
            name: "ada".into(),
            hash: operator_token::hash(&token),
            scopes: vec![OperatorScope::Read],
            expires_at,
            created_at: BORN,
            created_by: "operator".into(),
            last_chars: String::new(),
        };
        let directory = RevokingDirectory {
            operator: Some(Arc::new(record)),
            ..RevokingDirectory::default()
        };
        identity.authenticate(&directory, token_text)
    };
    let ada = Principal::Operator {
        name: "ada".into(),
        scopes: vec![OperatorScope::Read],
    };
    assert_eq!(check(None, &token), Ok(ada));
    assert!(check(Some(BORN), &token).unwrap_err().credential_expired);
    let unknown = operator_token::new_token();
    assert_eq!(check(None, &unknown), Err(unauthorized()));
    assert!(identity.may_be_new(&RevokingDirectory::default(), &unknown));
}

#[test]
fn proofs_of_uploads_stop_depending_on_the_pepper_after_a_rotation() {
    let proofs = |keys: &PlatformKeys| {
        let identity = Identity::new(keys, "operator").unwrap();
        Vec::from_iter(identity.proofs("module"))
    };
    let mut keys = PlatformKeys::generate();
    let original = proofs(&keys);
    let now = Timestamp::now();
    keys.rotate(Signed::Tokens, now, Duration::from_secs(3600))
        .unwrap();
    assert_eq!(proofs(&keys)[1..], original);
    keys.rotate(Signed::Tokens, now, Duration::ZERO).unwrap();
    assert_eq!(proofs(&keys).len(), 1);
    assert_ne!(proofs(&keys), original);
    assert_ne!(proofs(&keys), proofs(&keys.for_backup()));
}
