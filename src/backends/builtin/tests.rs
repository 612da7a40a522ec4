//! Logins with users of the built-in database.

mod client_ids;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_hash::{Algorithm, Hasher, Settings};
use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, Credentials, OnFailure, PasswordRecord, Provider, ProviderError, Reason,
    Rehasher, Secret, TestClock, Timestamp, UserDirectory, UserKey, UserRecord, Verdict,
};
use serde_json::{Value, json};

use super::{Bootstrap, Builtin, bootstrap_of};
use crate::builtin::CheckedHash;
use crate::testing::context;
use crate::{Context, check};

/// Users of the authenticator `main` in `global`.
#[derive(Default)]
struct Users(HashMap<&'static str, Arc<UserRecord>>);

impl UserDirectory for Users {
    fn user(&self, chain: &str, authenticator: &str, user_id: &str) -> Option<Arc<UserRecord>> {
        let ours = (chain, authenticator) == ("global", "main");
        self.0.get(user_id).filter(|_| ours).map(Arc::clone)
    }

    fn sample(&self, _chain: &str, _authenticator: &str, count: usize) -> Vec<String> {
        self.0.keys().take(count).map(ToString::to_string).collect()
    }
}

/// Offered passwords, in their order.
#[derive(Default)]
struct Offers(Mutex<Vec<(String, u64, Secret)>>);

impl Rehasher for Offers {
    fn offer(&self, user: UserKey, revision: u64, password: &Secret) {
        assert_eq!((&*user.chain, &*user.authenticator), ("global", "main"));
        self.0.lock().push((user.user_id, revision, password.clone()));
    }
}

fn user(password: &str) -> UserRecord {
    let plain = Algorithm::parse(&json!({"name": "plain"})).unwrap();
    kept_as(plain.import(password, "").unwrap())
}

fn kept_as(record: String) -> UserRecord {
    UserRecord {
        password: PasswordRecord::new(record),
        is_superuser: false,
        disabled: false,
        expires_at: None,
        attributes: BTreeMap::new(),
        revision: 1,
        updated_at: Timestamp(0),
        acl: Vec::new(),
        client_id: String::new(),
        groups: Default::default(),
        last_login: Default::default(),
        valid_from: Default::default(),
        weaker_hash: 0,
        old_password: Default::default(),
    }
}

struct Fixture {
    clock: Arc<TestClock>,
    provider: Builtin,
    hasher: Hasher,
    offers: Arc<Offers>,
}

fn hasher() -> Hasher {
    Hasher::new(&Settings {
        threads: 1,
        queue: 8,
        queue_timeout_ms: 60_000,
        ..Settings::default()
    })
}

fn open(settings: &Value, id: &str, users: Vec<(&'static str, UserRecord)>) -> Fixture {
    let clock = Arc::new(TestClock::at(1000));
    let users = Users(users.into_iter().map(|(name, user)| (name, Arc::new(user))).collect());
    let hasher = hasher();
    let offers = Arc::new(Offers::default());
    let context = Context {
        users: Arc::new(users),
        hasher: hasher.clone(),
        upgrades: Arc::clone(&offers) as Arc<dyn Rehasher>,
        ..context(&clock, Path::new(""))
    };
    let key = AuthenticatorKey {
        chain: "global".to_owned(),
        id: id.to_owned(),
    };
    let settings = portcullis_model::fields::read(settings).unwrap();
    Fixture {
        clock,
        provider: Builtin::new(&key, settings, &context),
        hasher,
        offers,
    }
}

fn credentials(name: &str, password: &str) -> Credentials {
    Credentials {
        username: name.to_owned(),
        client_id: format!("client-of-{name}"),
        password: Some(Secret::new(password)),
        ..Credentials::default()
    }
}

impl Fixture {
    /// As Explain does.
    async fn login(&self, name: &str, password: &str) -> Result<Verdict, ProviderError> {
        self.provider.authenticate(&credentials(name, password)).await
    }

    /// As a login that counts.
    async fn login_for_real(&self, name: &str, password: &str) -> Verdict {
        let verdict = self.login(name, password).await.unwrap();
        if let Verdict::Allow(identity) = &verdict {
            self.provider.on_allowed(&credentials(name, password), identity);
        }
        verdict
    }

    fn offered(&self) -> Vec<(String, u64, Secret)> {
        self.offers.0.lock().drain(..).collect()
    }

    /// Slow hashes that this login takes.
    async fn work(&self, name: &str, password: &str) -> u64 {
        let before = self.hasher.stats().done;
        self.login(name, password).await.unwrap();
        self.hasher.stats().done - before
    }
}

#[tokio::test]
async fn the_right_password_lets_in_with_what_is_known_of_the_user() {
    let attributes = BTreeMap::from([("tenant".to_owned(), "a".to_owned())]);
    let known = UserRecord {
        is_superuser: true,
        attributes: attributes.clone(),
        expires_at: Some(Timestamp(2000)),
        ..user("pw")
    };
    let fixture = open(&json!({}), "main", vec![("u", known)]);
    let Ok(Verdict::Allow(identity)) = fixture.login("u", "pw").await else {
        panic!("not let in")
    };
    assert!(identity.is_superuser);
    assert_eq!(
        (identity.client_attrs, identity.expire_at),
        (attributes, Some(Timestamp(2000)))
    );
    assert_eq!(
        fixture.login("u", "other").await,
        Ok(Verdict::deny(Reason::BadUsernameOrPassword))
    );
}

#[tokio::test]
async fn an_unknown_user_is_left_to_the_next_one() {
    let quick = json!({"password_hash_algorithm": {"name": "argon2id", "memory_kib": 8, "iterations": 1}});
    let fixture = open(&quick, "main", vec![("u", user("pw"))]);
    assert_eq!(fixture.login("U", "pw").await, Ok(Verdict::ignore(Reason::UnknownUser)));
    assert_eq!(
        fixture.login("", "pw").await,
        Ok(Verdict::ignore(Reason::MissingCredential))
    );
    let other = open(&quick, "other", vec![("u", user("pw"))]);
    assert_eq!(other.login("u", "pw").await, Ok(Verdict::ignore(Reason::UnknownUser)));
}

#[tokio::test]
async fn only_who_knows_the_password_learns_that_the_user_is_disabled_or_expired() {
    let disabled = UserRecord {
        disabled: true,
        ..user("pw")
    };
    let expiring = UserRecord {
        expires_at: Some(Timestamp(2000)),
        ..user("pw")
    };
    let fixture = open(&json!({}), "main", vec![("d", disabled), ("e", expiring)]);
    assert_eq!(fixture.login("d", "pw").await, Ok(Verdict::deny(Reason::UserDisabled)));
    assert_eq!(
        fixture.login("d", "no").await,
        Ok(Verdict::deny(Reason::BadUsernameOrPassword))
    );
    assert!(matches!(fixture.login("e", "pw").await, Ok(Verdict::Allow(_))));
    fixture.clock.advance(Duration::from_secs(1));
    assert_eq!(
        fixture.login("e", "pw").await,
        Ok(Verdict::deny(Reason::CredentialExpired))
    );
    assert_eq!(
        fixture.login("e", "no").await,
        Ok(Verdict::deny(Reason::BadUsernameOrPassword))
    );
}

#[tokio::test]
async fn the_client_id_is_the_name_where_so_set() {
    let fixture = open(
        &json!({"user_id_type": "clientid"}),
        "main",
        vec![("client-of-u", user("pw"))],
    );
    assert!(matches!(fixture.login("u", "pw").await, Ok(Verdict::Allow(_))));
}

#[tokio::test]
async fn a_record_that_cannot_be_read_is_a_failure_and_not_a_denial() {
    let damaged = UserRecord {
        password: PasswordRecord::new("$9$rubbish"),
        ..user("pw")
    };
    let error = open(&json!({}), "main", vec![("u", damaged)])
        .login("u", "pw")
        .await
        .unwrap_err();
    assert_eq!(error.reason, Reason::BackendBadResponse);
    assert!(!error.detail.contains("rubbish"), "{}", error.detail);
}

fn quick_argon2id() -> Value {
    json!({"name": "argon2id", "memory_kib": 8, "iterations": 1})
}

fn quick_bcrypt() -> Value {
    json!({"name": "bcrypt", "salt_rounds": 4})
}

async fn made_by(algorithm: &Value, password: &str) -> UserRecord {
    let algorithm = Algorithm::parse(algorithm).unwrap();
    kept_as(hasher().hash(&algorithm, password.as_bytes()).await.unwrap())
}

fn now_by(algorithm: &Value) -> Value {
    json!({"password_hash_algorithm": algorithm})
}

#[tokio::test]
async fn a_login_offers_a_weaker_hash_to_be_replaced_and_no_other() {
    let weaker = UserRecord {
        revision: 7,
        ..made_by(&json!("sha256"), "pw").await
    };
    let equal = made_by(&quick_argon2id(), "pw").await;
    let stronger = made_by(&json!({"name": "argon2id", "memory_kib": 64, "iterations": 1}), "pw").await;
    let users = vec![("weaker", weaker), ("equal", equal), ("stronger", stronger)];
    let fixture = open(&now_by(&quick_argon2id()), "main", users);
    for name in ["weaker", "equal", "stronger"] {
        assert!(matches!(fixture.login_for_real(name, "pw").await, Verdict::Allow(_)));
    }
    assert_eq!(fixture.offered(), [("weaker".to_owned(), 7, Secret::new("pw"))]);
    for (name, password) in [("weaker", "wrong"), ("nobody", "pw")] {
        fixture.login_for_real(name, password).await;
    }
    assert_eq!(fixture.offered(), []);
}

/// A new record of a password that is mistyped after the 72nd byte would lock the user out.
#[tokio::test]
async fn an_imported_bcrypt_user_with_a_long_password_logs_in_and_keeps_the_record() {
    // From crypt_blowfish's tests.
    const HASH: &str = "$2a$05$abcdefghijklmnopqrstuu5s2v8.iXieOjg/.AySBTTZIIVFJeBui";
    const USED: &str = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    let users = vec![("ada", kept_as(HASH.to_owned()))];
    let fixture = open(&now_by(&quick_argon2id()), "main", users);
    for end in ["chars after 72 are ignored", "mistyped"] {
        let verdict = fixture.login_for_real("ada", &format!("{USED}{end}")).await;
        assert!(matches!(verdict, Verdict::Allow(_)), "{end}: {verdict:?}");
    }
    assert_eq!(fixture.offered(), []);
    assert!(matches!(
        fixture.login_for_real("ada", &USED[1..]).await,
        Verdict::Deny(_)
    ));
}

#[tokio::test]
async fn no_login_replaces_a_hash_after_the_algorithm_was_changed_to_a_weaker_one() {
    for weaker in [json!("plain"), json!("sha512"), quick_bcrypt()] {
        let strong = made_by(&quick_argon2id(), "pw").await;
        let fixture = open(&now_by(&weaker), "main", vec![("ann", strong)]);
        assert!(matches!(fixture.login_for_real("ann", "pw").await, Verdict::Allow(_)));
        assert_eq!(fixture.offered(), [], "{weaker}");
    }
}

#[tokio::test]
async fn an_explanation_offers_nothing() {
    let old = made_by(&json!("sha256"), "pw").await;
    let fixture = open(&now_by(&quick_argon2id()), "main", vec![("old", old)]);
    assert!(matches!(fixture.login("old", "pw").await, Ok(Verdict::Allow(_))));
    assert_eq!(fixture.offered(), []);
}

#[tokio::test]
async fn a_user_who_may_not_log_in_is_not_made_anew() {
    let disabled = UserRecord {
        disabled: true,
        ..made_by(&json!("sha256"), "pw").await
    };
    let fixture = open(&now_by(&quick_argon2id()), "main", vec![("d", disabled)]);
    let denied = fixture.login_for_real("d", "pw").await;
    assert_eq!(denied, Verdict::deny(Reason::UserDisabled));
    assert_eq!(fixture.offered(), []);
}

/// In the midst of a change from bcrypt, and before that from sha256, to argon2id.
#[tokio::test]
async fn every_login_that_is_not_let_in_costs_the_same_work() {
    let disabled = |user| UserRecord { disabled: true, ..user };
    let expired = |user| UserRecord {
        expires_at: Some(Timestamp(1)),
        ..user
    };
    let old = made_by(&quick_bcrypt(), "pw").await;
    let new = made_by(&quick_argon2id(), "pw").await;
    let oldest = made_by(&json!("sha256"), "pw").await;
    let users = vec![
        ("oldest-disabled", disabled(oldest.clone())),
        ("old-disabled", disabled(old.clone())),
        ("new-disabled", disabled(new.clone())),
        ("new-expired", expired(new.clone())),
        ("old-expired", expired(old.clone())),
        ("oldest", oldest),
        ("old", old),
        ("new", new),
    ];
    let names: Vec<_> = users.iter().map(|(name, _)| *name).collect();
    let fixture = open(&now_by(&quick_argon2id()), "main", users);
    for name in names.iter().chain(&["nobody"]) {
        assert_eq!(fixture.work(name, "wrong").await, 1, "{name}");
    }
    for name in names.iter().filter(|name| name.contains('-')) {
        assert_eq!(fixture.work(name, "pw").await, 1, "{name}");
    }
    assert_eq!(fixture.work("old", &"long".repeat(300)).await, 1);
}

#[tokio::test]
async fn a_cheap_algorithm_does_not_betray_who_still_has_a_slow_record() {
    let old = made_by(&quick_argon2id(), "pw").await;
    let new = made_by(&json!("sha256"), "pw").await;
    let fixture = open(&now_by(&json!("sha256")), "main", vec![("old", old), ("new", new)]);
    // Before any login of a user, about half of the unknown names are slow too, and always the same ones.
    let mut slow = 0;
    for name in (0..100).map(|number| format!("nobody-{number}")) {
        let work = fixture.work(&name, "wrong").await;
        assert_eq!(fixture.work(&name, "other").await, work, "{name}");
        slow += work;
    }
    assert!((30..70).contains(&slow), "{slow}");
    assert_eq!(fixture.work("old", "wrong").await, 1);
    assert_eq!(fixture.work("new", "wrong").await, 0);
}

#[tokio::test]
async fn too_much_work_is_neither_a_denial_nor_a_failure_of_a_backend() {
    let fixture = open(&json!({}), "main", vec![]);
    assert_eq!(fixture.provider.timeout_reason(), Reason::Overloaded);
    let beyond = json!({"name": "argon2id", "memory_kib": 1 << 20, "iterations": 1});
    let mut small = open(&now_by(&beyond), "main", vec![]);
    let context = Context {
        hasher: Hasher::new(&Settings {
            memory_mib: 8,
            ..Settings::default()
        }),
        ..small.provider.context.clone()
    };
    let settings = portcullis_model::fields::read(&now_by(&beyond)).unwrap();
    small.provider = Builtin::new(&small.provider.key, settings, &context);
    let failed = small.login("nobody", "pw").await.unwrap_err();
    assert_eq!(failed.reason, Reason::BackendUnavailable);
    assert!(failed.detail.contains("hash.memory_mib"), "{}", failed.detail);
}

#[test]
fn a_weak_hash_lets_in_only_where_it_is_allowed_and_looks_like_a_wrong_password_elsewhere() {
    // The password is `pw`.
    let weak = user("{MD5}j+QyC4CfzFcxuTTCyRJGsg==");
    let rejection = |database: &Builtin, user: &UserRecord| {
        database.rejection(
            user,
            &CheckedHash::current(&user.password).unwrap(),
            &Credentials::default(),
            Timestamp(0),
        )
    };
    let forbids = open(&json!({}), "main", vec![]).provider;
    let objection = rejection(&forbids, &weak).unwrap();
    assert_eq!(objection.reason.coarse(), Reason::BadUsernameOrPassword);
    for reported in ["one round of MD5", "allow_legacy_hashes"] {
        assert!(objection.detail.contains(reported), "{}", objection.detail);
    }
    let fit = user("$sha256$disable$$30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4");
    assert_eq!(rejection(&forbids, &fit), None);
    let allows = open(&json!({"allow_legacy_hashes": true}), "main", vec![]).provider;
    assert_eq!(rejection(&allows, &weak), None);
}

#[test]
fn defaults_are_filled_in_and_every_violation_is_named() {
    let check = |settings| check("password_based", "built_in_database", &settings);
    assert_eq!(
        check(json!({})).unwrap(),
        json!({
            "user_id_type": "username",
            "password_hash_algorithm": {"name": "argon2id", "memory_kib": 19456, "iterations": 2, "parallelism": 1},
            "allow_legacy_hashes": false,
            "bootstrap_type": "plain",
        })
    );
    let faults = check(json!({
        "bootstrap_file": "../x.txt",
        "bootstrap_type": "secret",
        "user_id_type": "email",
        "password_hash_algorithm": {"name": "pbkdf2", "mac_fun": "sha256", "iterations": 0},
        "colour": "red",
        "allow_legacy_hashes": "yes",
    }))
    .unwrap_err();
    let fields: Vec<_> = faults.iter().map(|fault| fault.field.as_str()).collect();
    let iterations = "settings.password_hash_algorithm.iterations";
    assert_eq!(
        fields,
        [
            "settings.bootstrap_type",
            "settings.user_id_type",
            iterations,
            "settings.colour",
            "settings.allow_legacy_hashes",
            "settings.bootstrap_file",
        ]
    );
    assert_eq!(check(json!([])).unwrap_err()[0].field, "settings");
}

#[test]
fn the_file_that_fills_the_database_is_named_in_its_settings() {
    let record = |settings: Value| AuthenticatorRecord {
        key: AuthenticatorKey {
            chain: "global".to_owned(),
            id: "main".to_owned(),
        },
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        enabled: true,
        settings: settings.to_string(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Duration::from_secs(5),
        revision: 1,
        updated_at: Timestamp(0),
        updated_by: String::new(),
    };
    assert_eq!(bootstrap_of(&record(json!({}))), None);
    assert_eq!(bootstrap_of(&record(json!({"bootstrap_file": ""}))), None);
    let named = record(json!({"bootstrap_file": "users.JSON", "bootstrap_type": "hash"}));
    let bootstrap = Bootstrap {
        file: "users.JSON".into(),
        is_hashed: true,
    };
    assert_eq!(bootstrap_of(&named), Some(bootstrap));
    let other = AuthenticatorRecord {
        backend: "mysql".into(),
        ..named
    };
    assert_eq!(bootstrap_of(&other), None);
}
