//! SCRAM exchanges per second and processor time per step, compared to the empty service and the plain computation.

use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::calls::{authenticate, create_authenticator};
use cluster_tests::{Cluster, Options, wait_for};
use hmac::{Hmac, KeyInit, Mac};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis_hash::ScramHash;
use serde_json::json;
use sha2::{Digest as _, Sha256, Sha512};

use crate::echo::EchoProcess;
use crate::fleet::{Fleet, client_id, name, patient_client, salt};
use crate::logins::{IN_FLIGHT, Measured, measure_server, require_allowed};
use crate::node_program;
use crate::rate::per_second;
use crate::table::Table;

/// Verifications between two clock reads.
const AT_ONCE: u64 = 64;

/// Measures both mechanisms on one of three nodes.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let (client, fleet) = (patient_client(&cluster).await?, Fleet::of_at_most(users));
    let echo = EchoProcess::start()?;
    let echo_client = echo.client(&cluster.connection(1)?).await?;
    for mechanism in [ScramHash::Sha256, ScramHash::Sha512].map(Mechanism) {
        mechanism.create_users(&cluster, &client, fleet).await?;
        for _ in table.rounds() {
            let measured = exchanges(&client, cluster.pid(1)?, mechanism, fleet, span).await?;
            let requests = mechanism.exchange(client.clone(), 0).await?;
            let reference = empty_exchanges(&echo_client, echo.pid()?, requests, span).await?;
            let bare = mechanism.bare_verification(span / 4);
            report(table, mechanism.0.mechanism(), &measured, &reference, bare);
        }
    }
    cluster.passed()
}

fn report(table: &mut Table, mechanism: &str, measured: &Measured, reference: &Measured, bare: f64) {
    let exchanges = format!("{mechanism} exchanges, beside two empty tonic calls");
    table.compare(&exchanges, "1/s", measured.per_second, reference.per_second, "");
    let step = format!("{mechanism} step, beside arithmetic and empty call");
    // Only the second step verifies.
    let both = (reference.micros_each + bare) / 2.0;
    table.compare(&step, "µs", measured.micros_each / 2.0, both, "≤ 1.5");
    let verification = format!("{mechanism} verification, the bare arithmetic");
    table.state(&verification, "µs", bare, "");
}

async fn exchanges(client: &Client, node: i32, mechanism: Mechanism, fleet: Fleet, span: Duration) -> Result<Measured> {
    let client = client.clone();
    measure_server(node, span, move |task, turn| {
        let exchange = mechanism.exchange(client.clone(), fleet.user(turn * IN_FLIGHT + task));
        async move { exchange.await.map(drop) }
    })
    .await
}

/// The requests of one exchange to the empty service.
async fn empty_exchanges(
    client: &Client,
    echo: i32,
    requests: [v1::AuthenticateRequest; 2],
    span: Duration,
) -> Result<Measured> {
    let client = client.clone();
    measure_server(echo, span, move |_, _| {
        let (client, [first, last]) = (client.clone(), requests.clone());
        async move {
            client.login().authenticate(first).await?;
            client.login().authenticate(last).await?;
            Ok(())
        }
    })
    .await
}

/// The client's side. The keys of a user follow from its number instead of a password, which a server cannot tell.
#[derive(Clone, Copy)]
struct Mechanism(ScramHash);

impl Mechanism {
    const fn algorithm(self) -> &'static str {
        match self.0 {
            ScramHash::Sha256 => "sha256",
            ScramHash::Sha512 => "sha512",
        }
    }

    fn listener(self) -> String {
        format!("tcp:{}", self.algorithm())
    }

    async fn create_users(self, cluster: &Cluster, client: &Client, fleet: Fleet) -> Result<()> {
        let authenticator = json!({
            "chain": self.listener(), "mechanism": "scram", "backend": "built_in_database", "enabled": true,
            "settings": {"algorithm": self.algorithm()},
        });
        let created = create_authenticator(client, authenticator).await?;
        let header = v1::ImportUsersHeader {
            chain: self.listener(),
            authenticator: created.id.clone(),
            ..v1::ImportUsersHeader::default()
        };
        fleet.import(client, header, |user| Ok(self.record(user))).await?;
        wait_for("the keys of the cluster", async || {
            let request = v1::GetAuthenticatorStatusRequest {
                chain: self.listener(),
                id: created.id.clone(),
            };
            let status = client.authenticators().get_status(request).await?.into_inner();
            Ok((status.status() == Status::Connected).then_some(()))
        })
        .await?;
        cluster.agree().await?;
        Ok(())
    }

    /// ClientKey and StoredKey.
    fn keys(self, user: u64) -> (Vec<u8>, Vec<u8>) {
        let client_key = self.digest(&user.to_be_bytes());
        let stored_key = self.digest(&client_key);
        (client_key, stored_key)
    }

    /// The text of RFC 5803.
    fn record(self, user: u64) -> String {
        let (_, stored_key) = self.keys(user);
        let server_key = self.digest(&stored_key);
        let [salt, stored_key, server_key] =
            [salt(user).into_bytes(), stored_key, server_key].map(|bytes| STANDARD.encode(bytes));
        format!("{}$4096:{salt}${stored_key}:{server_key}", self.0.mechanism())
    }

    /// Logs a user in, and returns both requests.
    async fn exchange(self, client: Client, user: u64) -> Result<[v1::AuthenticateRequest; 2]> {
        let bare = format!("n={},r=nonce-{user}", name(user));
        let first = v1::AuthenticateRequest {
            listener: self.listener(),
            client_id: client_id(user),
            auth_method: self.0.mechanism().into(),
            auth_data: format!("n,,{bare}").into(),
            ..v1::AuthenticateRequest::default()
        };
        let challenge = authenticate(&client, first.clone()).await?;
        ensure!(
            challenge.decision() == v1::Decision::Continue,
            "no challenge: {challenge:?}"
        );
        let last = v1::AuthenticateRequest {
            auth_data: self.prove(user, &bare, str::from_utf8(&challenge.auth_data)?)?.into(),
            exchange: challenge.exchange,
            ..first.clone()
        };
        require_allowed(&authenticate(&client, last.clone()).await?)?;
        Ok([first, last])
    }

    fn prove(self, user: u64, bare: &str, challenge: &str) -> Result<String> {
        let (client_key, stored_key) = self.keys(user);
        let (nonce, _) = challenge.split_once(',').context("the challenge has no salt")?;
        let without_proof = format!("c=biws,{nonce}");
        let signature = self.hmac(&stored_key, format!("{bare},{challenge},{without_proof}").as_bytes())?;
        let proof = STANDARD.encode(xor(&client_key, &signature));
        Ok(format!("{without_proof},p={proof}"))
    }

    /// Time of the server computation of RFC 5802, in µs.
    fn bare_verification(self, span: Duration) -> f64 {
        let messages = [b'x'; 200];
        let (proof, key) = self.keys(0);
        let started = Instant::now();
        let mut count = 0;
        while started.elapsed() < span {
            for _ in 0..AT_ONCE {
                let signature = self.hmac(black_box(&key), black_box(&messages)).unwrap_or_default();
                let is_right = self.digest(&xor(&proof, &signature)) == key;
                black_box((
                    is_right,
                    self.hmac(black_box(&key), black_box(&messages)).unwrap_or_default(),
                ));
            }
            count += AT_ONCE;
        }
        1_000_000.0 / per_second(count, started.elapsed())
    }

    fn hmac(self, key: &[u8], text: &[u8]) -> Result<Vec<u8>> {
        match self.0 {
            ScramHash::Sha256 => mac::<Hmac<Sha256>>(key, text),
            ScramHash::Sha512 => mac::<Hmac<Sha512>>(key, text),
        }
    }

    fn digest(self, of: &[u8]) -> Vec<u8> {
        match self.0 {
            ScramHash::Sha256 => Sha256::digest(of).to_vec(),
            ScramHash::Sha512 => Sha512::digest(of).to_vec(),
        }
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], text: &[u8]) -> Result<Vec<u8>> {
    let mut mac = <M as KeyInit>::new_from_slice(key)?;
    mac.update(text);
    Ok(mac.finalize().into_bytes().to_vec())
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}
