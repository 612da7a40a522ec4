//! One node with one chain per test: first the authenticator under test, then a built-in one with a single user.

use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};
use tonic::Code;

use super::Server;
use crate::Cluster;
use crate::calls::{BUILT_IN, create_authenticator, create_built_in, create_user_of, explain};
use crate::wait::wait_for;

/// The user of the second authenticator; also its password.
pub(super) const NEXT_USER: &str = "known elsewhere";

/// One node for conformance tests.
pub struct TestNode {
    cluster: Cluster,
    /// gRPC client with the admin key.
    pub client: Client,
    chains: AtomicU32,
}

/// An authenticator under test, in its own chain.
#[derive(Clone, Debug)]
pub struct TestedAuthenticator {
    /// The chain, named after its listener.
    pub chain: String,
    /// Authenticator id.
    pub id: String,
}

impl TestNode {
    /// Starts a node.
    pub async fn start(binary: impl AsRef<Path>) -> Result<Self> {
        let cluster = Cluster::start(binary, 1).await?;
        let client = cluster.patient_client(1).await?;
        // A lock would keep hostile passwords from reaching the backend.
        crate::guesses::turn_limits_off(&client).await?;
        Ok(Self {
            cluster,
            client,
            chains: AtomicU32::new(0),
        })
    }

    /// Creates an authenticator in a new chain, and waits until the node uses it and has probed the
    /// server. `more` overrides its fields.
    pub async fn create(&self, backend: &str, settings: Value, more: Value) -> Result<TestedAuthenticator> {
        let number = self.chains.fetch_add(1, Ordering::Relaxed);
        let chain = format!("row:{number}");
        let mut authenticator = json!({
            "chain": chain,
            "mechanism": "password_based",
            "backend": backend,
            "settings": settings,
        });
        merge(&mut authenticator, more);
        let created = create_authenticator(&self.client, authenticator).await?;
        create_built_in(&self.client, json!({ "chain": chain })).await?;
        create_user_of(&self.client, &chain, BUILT_IN, NEXT_USER, NEXT_USER).await?;
        let authenticator = TestedAuthenticator { chain, id: created.id };
        wait_for(&format!("{} to be used", authenticator.chain), async || {
            let (status, _) = self.status(&authenticator).await?;
            let steps = self
                .login(&authenticator, NEXT_USER, Some(NEXT_USER.as_bytes()))
                .await?
                .steps;
            Ok((status != Status::Connecting && steps.len() == 2).then_some(()))
        })
        .await?;
        Ok(authenticator)
    }

    /// Creates an authenticator with the usual settings of a server. `overrides` changes them.
    pub async fn create_for(&self, server: &impl Server, overrides: Value, more: Value) -> Result<TestedAuthenticator> {
        let mut settings = server.settings();
        merge(&mut settings, overrides);
        self.create(server.backend(), settings, more).await
    }

    /// Deletes a chain, so that its connections are closed.
    pub async fn delete(&self, authenticator: TestedAuthenticator) -> Result<()> {
        let request = v1::DeleteAuthenticatorRequest {
            chain: authenticator.chain,
            id: authenticator.id,
            ..v1::DeleteAuthenticatorRequest::default()
        };
        self.client.authenticators().delete(request).await?;
        Ok(())
    }

    /// Status and error of the authenticator under test.
    pub async fn status(&self, authenticator: &TestedAuthenticator) -> Result<(Status, String)> {
        let request = v1::GetAuthenticatorStatusRequest {
            chain: authenticator.chain.clone(),
            id: authenticator.id.clone(),
        };
        let status = self.client.authenticators().get_status(request).await?.into_inner();
        let node = status.nodes.first().context("the status names no node")?;
        Ok((node.status(), node.error.clone()))
    }

    /// Waits until the authenticator has this status. Returns its error.
    pub async fn wait_for_status(&self, authenticator: &TestedAuthenticator, expected: Status) -> Result<String> {
        wait_for(
            &format!("the status {expected:?} of {}", authenticator.chain),
            async || {
                let (status, error) = self.status(authenticator).await?;
                Ok((status == expected).then_some(error))
            },
        )
        .await
    }

    /// Explains a login with this chain.
    pub async fn login(
        &self,
        authenticator: &TestedAuthenticator,
        name: &str,
        password: Option<&[u8]>,
    ) -> Result<v1::ExplainResponse> {
        Ok(explain(&self.client, request(authenticator, name, password)).await?)
    }

    /// Logs in with this chain.
    pub async fn decision(
        &self,
        authenticator: &TestedAuthenticator,
        name: &str,
        password: Option<&[u8]>,
    ) -> Result<v1::AuthenticateResponse> {
        let response = self
            .client
            .login()
            .authenticate(request(authenticator, name, password))
            .await?;
        Ok(response.into_inner())
    }

    /// Result of the authenticator under test for a login.
    pub async fn step(&self, authenticator: &TestedAuthenticator, name: &str, password: &str) -> Result<v1::Step> {
        let explained = self.login(authenticator, name, Some(password.as_bytes())).await?;
        explained.steps.into_iter().next().context("the chain is empty")
    }

    /// Repeats a login until the authenticator under test gives this verdict.
    pub async fn wait_for_verdict(
        &self,
        authenticator: &TestedAuthenticator,
        (name, password): (&str, &str),
        expected: v1::Verdict,
    ) -> Result<()> {
        wait_for(&format!("the verdict {expected:?}"), async || {
            let step = self.step(authenticator, name, password).await?;
            ensure!(step.verdict() == expected, "{step:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Explains a login with a short client deadline.
    pub async fn explain_with_deadline(
        &self,
        authenticator: &TestedAuthenticator,
        name: &str,
        password: &str,
        time: Duration,
    ) -> Result<v1::ExplainResponse> {
        wait_for("a response before the deadline", async || {
            let mut request = tonic::Request::new(request(authenticator, name, Some(password.as_bytes())));
            request.set_timeout(time);
            match self.client.login().explain(request).await {
                Ok(explained) => Ok(Some(explained.into_inner())),
                // The response came after the client's deadline.
                Err(status) if matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded) => Ok(None),
                Err(status) => Err(status.into()),
            }
        })
        .await
    }

    /// Process id of the node.
    pub fn pid(&self) -> Result<i32> {
        self.cluster.pid(1)
    }

    /// Marks the test as passed.
    pub fn passed(self) -> Result<()> {
        self.cluster.passed()
    }
}

fn request(authenticator: &TestedAuthenticator, name: &str, password: Option<&[u8]>) -> v1::AuthenticateRequest {
    v1::AuthenticateRequest {
        listener: authenticator.chain.clone(),
        username: name.into(),
        client_id: "test".into(),
        password: password.map(Bytes::copy_from_slice),
        ..v1::AuthenticateRequest::default()
    }
}

/// Sets these fields of a JSON object.
pub fn merge(object: &mut Value, fields: Value) {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
}
