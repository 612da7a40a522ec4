//! Logins with JSON Web Tokens: rate and processor time, compared to an empty call of the same size and the plain
//! signature check.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use cluster_tests::Options;
use cluster_tests::calls::{authenticate, create_authenticator};
use cluster_tests::token_fixtures::TokenFixtures;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use crate::echo::EchoProcess;
use crate::logins::unary;
use crate::node_program;
use crate::process_figures::processor_time;
use crate::rate::per_second;
use crate::table::Table;

/// Algorithm and key id.
const ALGORITHMS: [(&str, &str); 4] = [
    ("HS256", "shared"),
    ("RS256", "rsa"),
    ("ES256", "p256"),
    ("EdDSA", "ed25519"),
];
/// Checks between two clock reads.
const AT_ONCE: u64 = 64;

/// Measures each algorithm with its own chain on one node.
pub(crate) async fn measure(table: &mut Table, span: Duration) -> Result<()> {
    let cluster = Options::as_shipped(node_program::path()?, 1).start().await?;
    let client = cluster.client(1).await?;
    let node = cluster.pid(1)?;
    let echo = EchoProcess::start()?;
    let echo_client = echo.client(&cluster.connection(1)?).await?;
    let fixtures = TokenFixtures::stored()?;
    for (alg, kid) in ALGORITHMS {
        let token = fixtures.token(alg)?;
        let request = v1::AuthenticateRequest {
            listener: create_built_in(&client, &fixtures, alg, kid).await?,
            client_id: "test".into(),
            username: "ada".into(),
            password: Some(Bytes::copy_from_slice(token.as_bytes())),
            ..v1::AuthenticateRequest::default()
        };
        let response = authenticate(&client, request.clone()).await?;
        ensure!(
            response.decision() == v1::Decision::Allow,
            "the login with {alg} is denied"
        );

        for _ in table.rounds() {
            let measured = unary(&client, node, span, &request).await?;
            let empty = unary(&echo_client, echo.pid()?, span, &request).await?;
            let bare = bare(&Key::of(&fixtures, kid)?, token, span / 2)?;
            table.compare(
                &format!("{alg} decisions, beside an empty tonic call"),
                "1/s",
                measured.per_second,
                empty.per_second,
                "",
            );
            let reference = bare + empty.micros_each;
            let what = format!("{alg} decision of the node, beside check and call");
            table.compare(&what, "µs", measured.micros_each, reference, "≤ 1.35");
            table.state(&format!("{alg} check of the signature alone"), "µs", bare, "");
        }
    }
    cluster.passed()
}

/// Creates an authenticator for an algorithm. Returns the listener of its chain.
async fn create_built_in(client: &Client, fixtures: &TokenFixtures, alg: &str, kid: &str) -> Result<String> {
    let settings = if kid == "shared" {
        fixtures.by_secret()?
    } else {
        json!({"algorithm": "public-key", "public_key": fixtures.pems(&[kid])?})
    };
    let chain = format!("tcp:{alg}");
    let authenticator = json!({"chain": chain, "mechanism": "jwt", "enabled": true, "settings": settings});
    create_authenticator(client, authenticator).await?;
    Ok(chain)
}

/// A parsed key.
enum Key {
    Secret(Box<hmac::Key>),
    Public(ParsedPublicKey),
}

impl Key {
    fn of(fixtures: &TokenFixtures, kid: &str) -> Result<Self> {
        if kid == "shared" {
            let secret = STANDARD_NO_PAD.decode(fixtures.secret()?)?;
            return Ok(Self::Secret(Box::new(hmac::Key::new(hmac::HMAC_SHA256, &secret))));
        }
        let jwk = &fixtures.key(kid)?["jwk"];
        let member = |name: &str| member(jwk, name);
        let parsed = |algorithm: &'static dyn VerificationAlgorithm, bytes: &[u8]| {
            ParsedPublicKey::new(algorithm, bytes).map(Self::Public)
        };
        let key = match kid {
            "rsa" => RsaPublicKeyComponents {
                n: member("n")?,
                e: member("e")?,
            }
            .to_parsed_public_key(&RSA_PKCS1_2048_8192_SHA256)
            .map(Self::Public),
            "p256" => parsed(
                &ECDSA_P256_SHA256_FIXED,
                &[vec![4], member("x")?, member("y")?].concat(),
            ),
            _ => parsed(&ED25519, &member("x")?),
        };
        key.with_context(|| format!("`{kid}` is refused"))
    }

    fn accepts(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Public(key) => key.verify_sig(message, signature).is_ok(),
        }
    }
}

fn member(jwk: &Value, name: &str) -> Result<Vec<u8>> {
    let text = jwk[name].as_str().with_context(|| format!("no `{name}`"))?;
    Ok(URL_SAFE_NO_PAD.decode(text)?)
}

/// Processor time of one signature check, in µs.
fn bare(key: &Key, token: &str, span: Duration) -> Result<f64> {
    let (message, signature) = token.rsplit_once('.').context("no token")?;
    let signature = URL_SAFE_NO_PAD.decode(signature)?;
    let this = i32::try_from(std::process::id())?;
    let (before, started) = (processor_time(this)?, Instant::now());
    let mut count = 0;
    while started.elapsed() < span {
        for _ in 0..AT_ONCE {
            ensure!(
                key.accepts(message.as_bytes(), &signature),
                "a good signature is refused"
            );
        }
        count += AT_ONCE;
    }
    Ok(1_000_000.0 / per_second(count, processor_time(this)? - before))
}
