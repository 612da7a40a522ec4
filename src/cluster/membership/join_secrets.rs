//! The secrets with which a node joins a cluster: one-time tokens, and the secret of the initial nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::{Instant, Secret, Timestamp};
use portcullis_model::text;
use portcullis_model::text::{MAX_KEY_BYTES, shown_path};
use portcullis_store::{Role, SecretHash, Store};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::net::NodeKey;
use crate::settings::Settings;

const TOKEN_PREFIX: &str = "pcj_";
const TOKEN_ID_BYTES: usize = 6;
const TOKEN_SECRET_BYTES: usize = 32;
const MAX_TOKENS: usize = 16;
/// A node sends a proof to any address in its configuration, so a short secret could be guessed from it.
const MIN_SECRET_BYTES: usize = 32;
const REFUSED: &str = "the join token is wrong, expired or used, or another node has issued it; \
    `portcullis cluster join-token` prints a new token";
const WRONG_SECRET: &str = "the cluster's secret is wrong: give all initial nodes the same `cluster.secret_file`, \
    and other nodes a join token";

/// A secret that both sides of a join know. It is never sent.
#[derive(Clone, Debug)]
pub(crate) struct JoinSecret {
    /// Empty for the secret of the initial nodes.
    pub(crate) token_id: String,
    secret: Secret,
    /// The author of a token is known only to the node that has issued it.
    pub(crate) author: Option<TokenAuthor>,
    pub(crate) usage: TokenUse,
}

/// Which nodes a secret admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenUse {
    /// The configuration of the node says whether it gets a vote.
    AnyNode,
    Learner,
}

/// The credential with which an operator has created a join token. The token works only as long as that credential.
#[derive(Clone, Debug)]
pub enum TokenAuthor {
    Key { id: String, secret_hash: SecretHash },
    Account { name: String, password_revision: u64 },
}

impl TokenAuthor {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Key { id, .. } => id,
            Self::Account { name, .. } => name,
        }
    }

    pub(crate) fn is_admin(&self, store: &Store, now: Timestamp) -> bool {
        match self {
            Self::Key { id, secret_hash } => store.operator(id).is_some_and(|key| {
                let is_previous = key
                    .previous_secret
                    .is_some_and(|(hash, until)| hash == *secret_hash && now < until);
                key.role == Role::Admin
                    && !key.scope.has_expired(now)
                    && (key.secret_hash == *secret_hash || is_previous)
            }),
            Self::Account {
                name,
                password_revision,
            } => store
                .account(name)
                .is_some_and(|account| account.role == Role::Admin && account.password_revision == *password_revision),
        }
    }
}

/// Which side of a connection sends a proof.
#[derive(Clone, Copy)]
pub(crate) enum ProofSide {
    Client,
    Server,
}

/// The keys of both sides of a connection.
#[derive(Clone, Copy)]
pub(crate) struct ConnectionKeys {
    pub(crate) client: NodeKey,
    pub(crate) server: NodeKey,
}

impl JoinSecret {
    /// Whether this is the secret of the initial nodes, and not a token.
    pub(crate) fn is_shared(&self) -> bool {
        self.token_id.is_empty()
    }

    /// Proves that one side knows the secret. A man in the middle cannot use the proof, because its connections have other keys.
    pub(crate) fn proof(&self, side: ProofSide, keys: ConnectionKeys) -> Vec<u8> {
        let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(plain(&self.secret).expose()) else {
            // HMAC takes keys of any length, and an empty proof is never accepted.
            return Vec::new();
        };
        mac.update(b"join");
        mac.update(&[side as u8]);
        mac.update(&keys.client.0);
        mac.update(&keys.server.0);
        mac.finalize().into_bytes().to_vec()
    }

    /// Hashes the secret in the encoding of its file, because stored revocations have that hash.
    pub(crate) fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.secret.expose().trim_ascii()).into()
    }

    pub(crate) fn accepts(&self, proof: &[u8], side: ProofSide, keys: ConnectionKeys) -> bool {
        !proof.is_empty() && self.proof(side, keys).ct_eq(proof).into()
    }
}

/// The secrets that this node uses or accepts.
#[derive(Default)]
pub struct JoinSecrets {
    pub(crate) shared: Option<JoinSecret>,
    /// The token with which this node joins.
    pub(crate) own_token: Option<JoinSecret>,
    /// The tokens that this node has issued, by id. They are kept only in memory.
    issued: Mutex<BTreeMap<String, IssuedToken>>,
}

struct IssuedToken {
    secret: JoinSecret,
    issued_at: Instant,
    ttl: Duration,
    /// The first node that has used the token. That node may repeat its request.
    user: Option<NodeKey>,
    /// The id with which that node has joined.
    node_id: Option<u64>,
}

impl JoinSecrets {
    /// Reads the files of the settings. A member no longer needs its token. Blocking.
    pub fn read(settings: &Settings, is_member: bool) -> Result<Self, String> {
        let mut secrets = Self::default();
        if !settings.secret_file.as_os_str().is_empty() {
            let secret = read("secret_file", &settings.secret_file)?;
            if plain(&secret).expose().len() < MIN_SECRET_BYTES {
                return Err(
                    "the secret in `cluster.secret_file` is too short: use `portcullis secrets create`".to_owned(),
                );
            }
            secrets.shared = Some(JoinSecret {
                token_id: String::new(),
                secret,
                author: None,
                usage: TokenUse::AnyNode,
            });
        }
        if !settings.join.is_empty() && !is_member {
            let token = parse_token(plain(&read("join_token_file", &settings.join_token_file)?));
            secrets.own_token =
                Some(token.ok_or("the join token must begin with pcj_: use `portcullis cluster join-token`")?);
        }
        Ok(secrets)
    }

    pub(crate) fn issue(
        &self,
        author: TokenAuthor,
        usage: TokenUse,
        ttl: Duration,
        now: Instant,
    ) -> Result<String, String> {
        let mut issued = self.valid_tokens(now);
        if issued.len() >= MAX_TOKENS {
            return Err(format!(
                "this node has issued {MAX_TOKENS} join tokens: wait until one expires"
            ));
        }
        let mut random = [0; TOKEN_ID_BYTES + TOKEN_SECRET_BYTES];
        getrandom::fill(&mut random).map_err(|error| format!("no random bytes: {error}"))?;
        let (id, secret) = random.split_at(TOKEN_ID_BYTES);
        let token = format!("{TOKEN_PREFIX}{}_{}", hex::encode(id), hex::encode(secret));
        let secret = JoinSecret {
            token_id: hex::encode(id),
            secret: Secret::new(token.as_str()),
            author: Some(author),
            usage,
        };
        issued.insert(
            hex::encode(id),
            IssuedToken {
                secret,
                issued_at: now,
                ttl,
                user: None,
                node_id: None,
            },
        );
        Ok(token)
    }

    /// Checks the proof of a client that wants to be the node `node_id`. A token then belongs to that client.
    pub(crate) fn verify(
        &self,
        token_id: &str,
        proof: &[u8],
        keys: ConnectionKeys,
        node_id: u64,
        now: Instant,
    ) -> Result<JoinSecret, &'static str> {
        let is_proven = |secret: &JoinSecret| secret.accepts(proof, ProofSide::Client, keys);
        if token_id.is_empty() {
            return self.shared.clone().filter(is_proven).ok_or(WRONG_SECRET);
        }
        let mut issued = self.valid_tokens(now);
        let token = issued
            .get_mut(token_id)
            .filter(|token| is_proven(&token.secret))
            .ok_or(REFUSED)?;
        let first_user = *token.user.get_or_insert(keys.client);
        if first_user != keys.client || token.node_id.is_some_and(|id| id != node_id) {
            return Err(REFUSED);
        }
        Ok(token.secret.clone())
    }

    /// Binds a token to the id of its node, so that a removed node cannot use it again with a new id.
    pub(crate) fn record_join(&self, token_id: &str, node_id: u64, now: Instant) {
        if let Some(token) = self.valid_tokens(now).get_mut(token_id) {
            token.node_id = Some(node_id);
        }
    }

    fn valid_tokens(&self, now: Instant) -> MutexGuard<'_, BTreeMap<String, IssuedToken>> {
        let mut issued = self.issued.lock();
        issued.retain(|_, token| now.since(token.issued_at) < token.ttl);
        issued
    }
}

fn read(key: &str, file: &Path) -> Result<Secret, String> {
    let bytes = text::read_file(file, MAX_KEY_BYTES);
    let bytes = bytes.map_err(|error| format!("cannot read `{}` (`cluster.{key}`): {error}", shown_path(file)))?;
    Ok(Secret::new(bytes.as_slice()))
}

/// A secret without the white space, byte order mark or encoding that an editor has given it.
fn plain(secret: &Secret) -> Secret {
    let key = text::ascii_key(secret.expose());
    Secret::new(key.as_ref().map_or(secret.expose().trim_ascii(), |key| key.as_bytes()))
}

pub(crate) fn parse_token(secret: Secret) -> Option<JoinSecret> {
    let (id, _) = str::from_utf8(secret.expose())
        .ok()?
        .strip_prefix(TOKEN_PREFIX)?
        .split_once('_')?;
    Some(JoinSecret {
        token_id: id.to_owned(),
        secret,
        author: None,
        usage: TokenUse::AnyNode,
    })
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, TestClock};

    use super::*;

    const TTL: Duration = Duration::from_secs(600);
    const NEW: NodeKey = NodeKey([1; 32]);
    const ISSUER: NodeKey = NodeKey([2; 32]);
    const ATTACKER: NodeKey = NodeKey([3; 32]);

    fn keys(client: NodeKey, server: NodeKey) -> ConnectionKeys {
        ConnectionKeys { client, server }
    }

    fn author() -> TokenAuthor {
        TokenAuthor::Account {
            name: "ann".into(),
            password_revision: 1,
        }
    }

    #[test]
    fn a_token_admits_one_node_on_a_direct_connection_until_it_expires() {
        let secrets = JoinSecrets::default();
        let clock = TestClock::default();
        let token = parse_token(Secret::new(
            secrets
                .issue(author(), TokenUse::AnyNode, TTL, clock.instant())
                .unwrap(),
        ))
        .unwrap();
        let admits = |proven, caller, id| {
            let proof = token.proof(ProofSide::Client, proven);
            secrets
                .verify(&token.token_id, &proof, keys(caller, ISSUER), id, clock.instant())
                .is_ok()
        };
        assert!(!admits(keys(NEW, ATTACKER), ATTACKER, 4), "through a man in the middle");
        assert!(!admits(keys(NEW, ISSUER), ATTACKER, 4), "replayed");
        assert!(admits(keys(NEW, ISSUER), NEW, 4));
        assert!(!admits(keys(ATTACKER, ISSUER), ATTACKER, 5), "used twice");
        secrets.record_join(&token.token_id, 4, clock.instant());
        assert!(admits(keys(NEW, ISSUER), NEW, 4) && !admits(keys(NEW, ISSUER), NEW, 5));
        clock.advance(TTL);
        assert!(!admits(keys(NEW, ISSUER), NEW, 4), "expired");
        let reflected = token.proof(ProofSide::Client, keys(NEW, ATTACKER));
        assert!(!token.accepts(&reflected, ProofSide::Server, keys(NEW, ATTACKER)));
    }

    #[test]
    fn a_node_keeps_a_limited_number_of_tokens() {
        let secrets = JoinSecrets::default();
        let clock = TestClock::default();
        assert_eq!(
            (0..100)
                .flat_map(|_| secrets.issue(author(), TokenUse::AnyNode, TTL, clock.instant()))
                .count(),
            MAX_TOKENS
        );
        clock.advance(TTL);
        assert!(secrets.issue(author(), TokenUse::AnyNode, TTL, clock.instant()).is_ok());
    }

    #[test]
    fn a_secret_is_the_same_however_an_editor_has_saved_it() {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings {
            secret_file: folder.path().join("secret"),
            ..Settings::default()
        };
        let proof = |bytes: &[u8]| {
            std::fs::write(&settings.secret_file, bytes).unwrap();
            let shared = JoinSecrets::read(&settings, false).unwrap().shared.unwrap();
            shared.proof(ProofSide::Client, keys(NEW, ISSUER))
        };
        let secret = "0123456789abcdef".repeat(2);
        let marked = format!("\u{feff}{secret} \r\n");
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        assert_eq!(proof(marked.as_bytes()), proof(secret.as_bytes()));
        assert_eq!(proof(&utf16), proof(secret.as_bytes()));
    }
}
