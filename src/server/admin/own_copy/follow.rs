//! Lets a cluster follow a centre, by a command or by its configuration.

use portcullis_client::Connection;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::SiteStanding;
use portcullis_cluster::{CentreLine, LineError};
use portcullis_model::auth::{AuthenticatorFeed as _, Feature, UserDirectory as _};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;
use portcullis_store::{SecretText, command};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::service::OwnCopyService;
use crate::admin::access::{Call, op};
use crate::admin::centre::tokens::split_token;
use crate::admin::error::AdminError;

const MAX_ENDPOINTS: usize = 16;
const MAX_ENDPOINT_BYTES: usize = 512;
const MAX_PEM_BYTES: usize = 256 << 10;
pub(super) const CONFIGURED: &str =
    "the configuration of this node names the centre: change or remove its section `site`, and restart the node";

/// What a site shows to its centre, and what it trusts.
#[derive(Default, Serialize, Deserialize)]
struct CentreCredentials {
    token: String,
    ca_pem: String,
    cert_pem: String,
    key_pem: String,
}

pub(crate) fn connection(endpoints: &[String], credentials: &SecretText) -> Connection {
    let credentials: CentreCredentials = serde_json::from_str(credentials.expose()).unwrap_or_default();
    let bytes = |pem: &str| non_empty(pem).map(|pem| pem.as_bytes().to_vec());
    Connection {
        endpoints: endpoints.to_vec(),
        api_key: Some(credentials.token.clone()),
        ca_pem: bytes(&credentials.ca_pem),
        identity_pem: bytes(&credentials.cert_pem).zip(bytes(&credentials.key_pem)),
        ..Connection::default()
    }
}

fn is_endpoint(text: &str) -> bool {
    let Ok(uri) = text.parse::<http::Uri>() else {
        return false;
    };
    let has_scheme = matches!(uri.scheme_str(), Some("http" | "https"));
    let has_only_host = !text.contains('@') && uri.path_and_query().is_none_or(|path| path == "/");
    has_scheme && has_only_host && text.len() <= MAX_ENDPOINT_BYTES
}

pub(crate) fn follow_command(request: &pb::FollowRequest) -> Result<command::Follow, AdminError> {
    let mut violations = Vec::new();
    let endpoints = &request.endpoints;
    if !(1..=MAX_ENDPOINTS).contains(&endpoints.len()) || !endpoints.iter().all(|text| is_endpoint(text)) {
        let why =
            format!("must be 1 to {MAX_ENDPOINTS} addresses of the centre, such as `https://centre.example.com:7600`");
        violations.push(Violation::new("endpoints", why));
    }
    let token = request.token.trim();
    let site = split_token(token).map(|(site, _)| site.to_owned());
    if site.is_none() {
        let why = "is not the whole token of a site: that is the last line that `portcullis site create` prints at the centre";
        violations.push(Violation::new("token", why));
    }
    if request.cert_pem.is_empty() != request.key_pem.is_empty() {
        violations.push(Violation::new(
            "cert_pem",
            "needs its private key, and the other way round",
        ));
    }
    if request.ca_pem.len() + request.cert_pem.len() + request.key_pem.len() > MAX_PEM_BYTES {
        violations.push(Violation::new(
            "ca_pem",
            "and the client certificate must have at most 256 KiB",
        ));
    }
    AdminError::unless_empty(violations)?;

    let credentials = CentreCredentials {
        token: token.to_owned(),
        ca_pem: request.ca_pem.clone(),
        cert_pem: request.cert_pem.clone(),
        key_pem: request.key_pem.clone(),
    };
    let json = serde_json::to_string(&credentials).map_err(|error| AdminError::Internal(error.to_string()))?;
    Ok(command::Follow {
        site: site.unwrap_or_default(),
        endpoints: endpoints.clone(),
        credentials: SecretText::new(Zeroizing::new(json).as_str()),
        replaces_chain: request.replace,
    })
}

/// Sends a poll to all nodes of the centre, because one can lack a token that was just created. Returns the first answer.
pub(super) async fn ask_centre(
    endpoints: &[String],
    credentials: &SecretText,
    poll: pb::PollSiteRequest,
) -> Result<pb::ScopeState, LineError> {
    let asked = endpoints.chunks(1).map(|endpoint| {
        let connection = connection(endpoint, credentials);
        let poll = poll.clone();
        Box::pin(async move { CentreLine::connect(&connection).await?.poll(poll).await })
    });
    let (response, _others) = futures_util::future::select_ok(asked).await?;
    Ok(response.scope.unwrap_or_default())
}

fn with_advice(error: &LineError) -> String {
    match error {
        LineError::Unreachable { .. } => format!(
            "{error}. Name the port of its `api.listen` (7600 by default), check whether that uses http or https, and give \
             a private CA with `--centre-ca`"
        ),
        _ => error.to_string(),
    }
}

pub(crate) fn own_chain_error(chain: &str) -> String {
    format!(
        "this cluster has a chain `{chain}` of its own, which the copy would replace with all its users and rules: \
         to let it, run `portcullis site follow` with `--replace`"
    )
}

impl OwnCopyService {
    /// Asks the centre first, so that a wrong address or token changes nothing.
    pub async fn follow_centre(
        &self,
        call: &Call<op::FollowCentre>,
        request: &pb::FollowRequest,
    ) -> Result<pb::SiteCopy, AdminError> {
        self.context
            .require_feature(Feature::Sites, "following a centre needs")
            .await?;
        let command = follow_command(request)?;
        if self.has_configured_centre() && !self.follows_as(&command) {
            return Err(AdminError::Precondition(CONFIGURED.to_owned()));
        }
        let test = pb::PollSiteRequest {
            is_test: true,
            ..pb::PollSiteRequest::default()
        };
        let scope = ask_centre(&command.endpoints, &command.credentials, test).await;
        let scope = scope.map_err(|error| AdminError::Precondition(with_advice(&error)))?;
        if scope.standing() == SiteStanding::Deleted {
            return Err(AdminError::Precondition(
                "the centre has deleted the site of this token".to_owned(),
            ));
        }
        if !request.replace && self.has_own_chain(&scope.chain) {
            return Err(AdminError::Precondition(own_chain_error(&scope.chain)));
        }
        self.context.write(&call.options, command).await?;
        self.own_copy()
            .ok_or_else(|| AdminError::not_found("centre", "of this cluster"))
    }

    pub(crate) fn has_own_chain(&self, chain: &str) -> bool {
        let has_content = self
            .context
            .store
            .authenticators()
            .iter()
            .any(|record| record.key.chain == chain)
            || self
                .context
                .store
                .rule_set_tables()
                .iter()
                .any(|table| table.chain == chain)
            || !self.context.store.chain_rules(chain).acl.is_empty();
        has_content && !self.context.store.is_copied(chain)
    }

    pub(super) fn has_configured_centre(&self) -> bool {
        self.context.login_caches.copy_age.is_centre_configured()
    }

    pub(crate) fn follows_as(&self, command: &command::Follow) -> bool {
        self.context.store.following().is_some_and(|following| {
            following.endpoints == command.endpoints
                && self.context.store.centre_credentials(&following) == command.credentials
        })
    }
}
