//! SCRAM exchanges over gRPC, with the client of rsasl.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig, Session, SessionError};
use rsasl::property::{AuthId, Password};

use crate::calls::{authenticate, create_scram_with_user};
use crate::{Cluster, Options};

/// Credentials for rsasl.
struct Known {
    name: String,
    password: String,
}

impl SessionCallback for Known {
    fn callback(
        &self,
        _session: &SessionData,
        _context: &Context<'_>,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        request
            .satisfy::<AuthId>(&self.name)?
            .satisfy::<Password>(self.password.as_bytes())?;
        Ok(())
    }
}

/// The client side of an exchange.
pub struct Exchange {
    mechanism: &'static str,
    session: Session,
    pub challenge: v1::AuthenticateResponse,
}

impl Exchange {
    /// Sends the first message to a node.
    pub async fn begin(on: &Client, mechanism: &'static str, name: &str, password: &str) -> Result<Self> {
        let known = Known {
            name: name.into(),
            password: password.into(),
        };
        let config: Arc<SASLConfig> = SASLConfig::builder().with_default_mechanisms().with_callback(known)?;
        let mechname = Mechname::parse(mechanism.as_bytes())?;
        let mut session = SASLClient::new(config).start_suggested_iter([mechname])?;
        let mut first = Vec::new();
        session.step(None, &mut first)?;
        let challenge = authenticate(on, request(mechanism, first, &[])).await?;
        if challenge.decision() != v1::Decision::Continue {
            bail!("no challenge: {challenge:?}");
        }
        Ok(Self {
            mechanism,
            session,
            challenge,
        })
    }

    pub fn last_request(&mut self) -> Result<v1::AuthenticateRequest> {
        let mut last = Vec::new();
        self.session.step(Some(&self.challenge.auth_data), &mut last)?;
        Ok(request(self.mechanism, last, &self.challenge.exchange))
    }

    /// Sends the final message to a node. Fails if the server signature is wrong.
    pub async fn finish(mut self, on: &Client) -> Result<v1::AuthenticateResponse> {
        let response = authenticate(on, self.last_request()?).await?;
        if response.decision() == v1::Decision::Allow {
            self.session
                .step(Some(&response.auth_data), &mut Vec::new())
                .context("the client rejects the server signature")?;
        }
        Ok(response)
    }
}

pub fn request(mechanism: &str, data: Vec<u8>, exchange: &[u8]) -> v1::AuthenticateRequest {
    v1::AuthenticateRequest {
        client_id: "test".into(),
        auth_method: mechanism.into(),
        auth_data: data.into(),
        exchange: exchange.to_vec().into(),
        ..v1::AuthenticateRequest::default()
    }
}

/// A cluster with a SCRAM authenticator and a user `ann` with the password `secret`.
pub async fn start(options: Options) -> Result<(Cluster, Vec<Client>)> {
    let cluster = options.start().await?;
    let mut clients = Vec::new();
    for id in cluster.ids() {
        clients.push(cluster.client(id).await?);
    }
    let client = clients.first().context("no node")?;
    create_scram_with_user(client, "ann", "secret").await?;
    cluster.agree().await?;
    Ok((cluster, clients))
}
