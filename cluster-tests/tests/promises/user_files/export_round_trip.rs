//! Export and import of all fields and password hashes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use cluster_tests::calls::{BUILT_IN, export, import, list_users, login, message, sha256_file};
use cluster_tests::{Cluster, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::UserFileFormat;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// Several batches of an import, pieces of an export and pages of a list.
const USERS: usize = 2_500;
/// Every 50th user has another hash algorithm than SHA-256.
const RARE: usize = 50;
const COPY: &str = "copy";
const PAST: u64 = 1_000_000_000_123;
const FUTURE: u64 = 4_000_000_000_000;

/// A reproducible random number generator (SplitMix64).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn one_in(&mut self, many: u64) -> bool {
        self.next().is_multiple_of(many)
    }

    /// A random item.
    fn of<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        let chosen = usize::try_from(self.next() % all.len().max(1) as u64).unwrap_or(0);
        all.get(chosen).copied()
    }

    fn text(&mut self, longest: u64) -> String {
        const CHARACTERS: [char; 24] = [
            'a', 'b', 'Z', '0', '9', ' ', ',', '"', '\'', ';', '\\', '/', '=', '#', '$', '{', '[', ':', 'é', 'ß', '名',
            '🐚', '\u{308}', '\u{feff}',
        ];
        let length = 1 + self.next() % longest;
        (0..length).filter_map(|_| self.of(&CHARACTERS)).collect()
    }
}

/// User names that a careless parser would misread.
const ODD_NAMES: [&str; 15] = [
    "#first",
    "'=1+1",
    "NULL",
    "true",
    "null",
    "[",
    "{}",
    "\"",
    ",",
    "\"\"",
    "a,\"b\"",
    "=1+1",
    "-",
    " both sides ",
    "\u{feff}bom",
];

/// The expected user. The password is the name.
#[derive(Clone)]
struct Expected {
    name: String,
    is_superuser: bool,
    disabled: bool,
    expires_at: Option<u64>,
    attributes: BTreeMap<String, String>,
}

impl Expected {
    fn random(number: usize, random: &mut Random) -> Self {
        // The number makes the name unique.
        let name = match ODD_NAMES.get(number) {
            Some(odd) => (*odd).to_owned(),
            None if number == ODD_NAMES.len() => "x".repeat(512),
            None => format!("{}{number}{}", random.text(12), random.text(3)),
        };
        let attributes = (0..random.next() % 3)
            .map(|_| (random.text(8), random.text(20)))
            .collect();
        Self {
            name,
            is_superuser: random.one_in(5),
            disabled: random.one_in(7),
            expires_at: random.of(&[None, None, Some(PAST), Some(FUTURE)]).flatten(),
            attributes,
        }
    }

    fn may_log_in(&self) -> bool {
        !self.disabled && self.expires_at != Some(PAST)
    }

    /// The row of a file with SHA-256 hashes.
    fn row(&self, random: &mut Random) -> String {
        let salt = format!("{:016x}", random.next());
        let hash = hex::encode(Sha256::digest(format!("{salt}{}", self.name)));
        let row = json!({
            "user_id": self.name, "password_hash": hash, "salt": salt,
            "is_superuser": self.is_superuser, "disabled": self.disabled,
            "expires_at": self.expires_at, "attributes": self.attributes,
        });
        format!("{row}\n")
    }

    /// Converts a listed user.
    fn from_user(user: v1::User) -> Self {
        let millis = |at: &(i64, i32)| u64::try_from(at.0 * 1000 + i64::from(at.1) / 1_000_000).unwrap_or(0);
        Self {
            name: user.user_id,
            is_superuser: user.is_superuser,
            disabled: user.disabled,
            expires_at: user.expires_at.map(|at| millis(&(at.seconds, at.nanos))),
            attributes: user.attributes,
        }
    }

    fn fields(&self) -> (&str, bool, bool, Option<u64>, &BTreeMap<String, String>) {
        let Self {
            name,
            is_superuser,
            disabled,
            expires_at,
            attributes,
        } = self;
        (name, *is_superuser, *disabled, *expires_at, attributes)
    }
}

/// All other algorithms with cheap parameters.
fn rare_algorithms() -> Vec<Value> {
    let mut all: Vec<_> = ["md5", "sha", "sha256", "sha512", "plain"]
        .into_iter()
        .flat_map(|name| {
            ["disable", "prefix", "suffix"].map(|position| json!({"name": name, "salt_position": position}))
        })
        .collect();
    all.extend(
        ["sha", "sha224", "sha256", "sha384", "sha512"]
            .map(|function| json!({"name": "pbkdf2", "mac_fun": function, "iterations": 2})),
    );
    all.push(json!({"name": "bcrypt", "salt_rounds": 4}));
    all.push(json!({"name": "argon2id", "memory_kib": 8, "iterations": 1}));
    all
}

/// Creates the users: most by import, the others one by one.
async fn fill(client: &Client, users: &[Expected], random: &mut Random) -> Result<()> {
    let mut algorithms = rare_algorithms().into_iter().cycle();
    let mut file = String::new();
    for (number, user) in users.iter().enumerate() {
        if number % RARE != 0 {
            file.push_str(&user.row(random));
            continue;
        }
        let algorithm = algorithms.next().context("no algorithm")?;
        // The plain password is hashed with the given algorithm.
        let request: v1::CreateUserRequest = message(json!({
            "user": {
                "userId": user.name, "isSuperuser": user.is_superuser, "disabled": user.disabled,
                "expiresAt": user.expires_at.map(timestamp), "attributes": user.attributes,
            },
            "password": {"password": user.name, "algorithm": algorithm.to_string()},
        }))?;
        client.users().create(request).await?;
    }
    let done = import(client, sha256_file(Format::Ndjson), Bytes::from(file)).await?;
    let rare = users.len().div_ceil(RARE);
    assert_eq!(
        (done.created, done.failed),
        ((users.len() - rare) as u64, 0),
        "{done:?}"
    );
    Ok(())
}

/// Protobuf JSON for one of the two times of this test.
fn timestamp(millis: u64) -> &'static str {
    if millis == PAST {
        "2001-09-09T01:46:40.123Z"
    } else {
        "2096-10-02T07:06:40Z"
    }
}

fn header(format: Format) -> v1::ImportUsersHeader {
    let mut header = v1::ImportUsersHeader {
        authenticator: COPY.into(),
        ..v1::ImportUsersHeader::default()
    };
    header.set_format(format);
    header
}

/// A second authenticator with another algorithm than all hashes.
async fn create_copy(client: &Client) -> Result<()> {
    let request = json!({"authenticator": {
        "id": COPY, "mechanism": "password_based", "backend": "built_in_database", "enabled": true,
        "settings": {"password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 5}},
    }});
    client
        .authenticators()
        .create(message::<v1::CreateAuthenticatorRequest>(request)?)
        .await?;
    Ok(())
}

async fn listed(client: &Client, authenticator: &str) -> Result<Vec<(Expected, String)>> {
    let request = v1::ListUsersRequest {
        authenticator: authenticator.into(),
        page_size: 1000,
        ..v1::ListUsersRequest::default()
    };
    let users = list_users(client, request).await?;
    let one = |user: v1::User| {
        let hash = user.hash.clone();
        (Expected::from_user(user), hash)
    };
    Ok(users.into_iter().map(one).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exported_file_imports_to_identical_users() -> Result<()> {
    let seed = u64::from_le_bytes(*uuid::Uuid::new_v4().as_bytes().first_chunk().context("a short id")?);
    println!("seed {seed}");
    let mut random = Random(seed);
    let mut users: Vec<_> = (0..USERS).map(|number| Expected::random(number, &mut random)).collect();
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.patient_client(1).await?;
    create_copy(&client).await?;
    fill(&client, &users, &mut random).await?;

    let (csv, count) = export(&client, BUILT_IN, UserFileFormat::Csv).await?;
    assert_eq!(count, USERS as u64);
    let done = import(&client, header(Format::Csv), csv.clone()).await?;
    assert_eq!((done.created, done.failed), (count, 0), "{done:?}");
    // Unchanged: all fields and the stored hash are identical.
    for (file_format, format) in [
        (UserFileFormat::Json, Format::Json),
        (UserFileFormat::Ndjson, Format::Ndjson),
    ] {
        let (file, _) = export(&client, BUILT_IN, file_format).await?;
        let done = import(&client, header(format), file).await?;
        assert_eq!((done.unchanged, done.total), (count, count), "{done:?}");
    }
    assert!(
        export(&client, COPY, UserFileFormat::Csv).await?.0 == csv,
        "the files differ"
    );

    users.sort_by(|one, other| one.name.cmp(&other.name));
    let (original, copy) = (listed(&client, BUILT_IN).await?, listed(&client, COPY).await?);
    assert_eq!((original.len(), copy.len()), (USERS, USERS));
    for (expected, (original, copy)) in users.iter().zip(original.iter().zip(&copy)) {
        assert_eq!(original.0.fields(), expected.fields());
        assert_eq!((copy.0.fields(), &copy.1), (expected.fields(), &original.1));
    }
    log_in_with_the_copy(&client, &users, &original).await?;
    cluster.passed()
}

/// Logs in some users of each algorithm with only the copy enabled.
async fn log_in_with_the_copy(client: &Client, users: &[Expected], listed: &[(Expected, String)]) -> Result<()> {
    let request = message::<v1::SetEnabledRequest>(json!({"id": BUILT_IN, "enabled": false}))?;
    client.authenticators().set_enabled(request).await?;
    let mut tried = BTreeMap::<&str, u32>::new();
    for (user, (_, hash)) in users.iter().zip(listed) {
        let tries = tried.entry(hash).or_default();
        *tries += 1;
        if *tries > 5 && !ODD_NAMES.contains(&user.name.as_str()) {
            continue;
        }
        let response = login(client, &user.name, &user.name).await?;
        let allowed = response.decision() == v1::Decision::Allow;
        assert_eq!(allowed, user.may_log_in(), "{:?} by {hash}", user.name);
        if allowed {
            assert_eq!(response.authenticator, COPY);
            assert_eq!(
                (response.is_superuser, &response.client_attrs),
                (user.is_superuser, &user.attributes)
            );
        }
        let wrong = login(client, &user.name, "wrong").await?;
        assert_eq!(wrong.decision(), v1::Decision::Deny, "{:?} by {hash}", user.name);
    }
    assert!(tried.len() >= 12, "{:?}", tried.keys());
    Ok(())
}
