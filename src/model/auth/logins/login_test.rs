//! A login that an operator tests on a node, and its result. Both are sent between nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::chain::LoginStep;
use super::provider::{ClientIdentity, Credentials};
use super::reason::Reason;
use crate::auth::authenticator::AuthenticatorRecord;
use crate::auth::secrets::Secret;
use crate::auth::users::namespace::{NAMESPACE_ATTRIBUTE, RequestedNamespace};

/// The client whose login is tested. Fields are as in [`Credentials`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginTest {
    pub listener: String,
    pub username: String,
    pub client_id: String,
    pub password: Option<Vec<u8>>,
    /// The SCRAM mechanism that proves the password; empty to send the password itself.
    pub mechanism: String,
    pub peer_host: String,
    pub cert_common_name: String,
    pub cert_subject: String,
    pub client_attrs: BTreeMap<String, String>,
    /// An unsaved authenticator. It replaces the one with the same id, or is asked last.
    pub draft: Option<AuthenticatorRecord>,
    /// Nodes of release 0.2.0 cannot read this field, so a request of its own carries it.
    #[serde(skip)]
    pub cert_pem: Vec<u8>,
}

/// Hides the password and the settings of the draft.
impl fmt::Debug for LoginTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginTest")
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}

impl LoginTest {
    /// The credentials that the client would send: without the password if SCRAM proves it.
    pub fn credentials(&self) -> Credentials {
        let sent = if self.mechanism.is_empty() {
            self.password.as_ref()
        } else {
            None
        };
        Credentials {
            listener: self.listener.clone(),
            client_id: self.client_id.clone(),
            username: self.username.clone(),
            password: sent.map(|password| Secret::new(password.as_slice())),
            auth_method: self.mechanism.clone(),
            peer_host: self.peer_host.clone(),
            cert_common_name: self.cert_common_name.clone(),
            cert_subject: self.cert_subject.clone(),
            cert_pem: self.cert_pem.clone(),
            client_attrs: self.client_attrs.clone(),
            namespace: RequestedNamespace {
                name: self.client_attrs.get(NAMESPACE_ATTRIBUTE).cloned().unwrap_or_default(),
                is_from_key: false,
            },
            ..Credentials::default()
        }
    }
}

/// The result of a login test on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginTestResult {
    /// The identity of an allowed client, or why it was denied.
    pub outcome: Result<Box<ClientIdentity>, Reason>,
    /// Id of the authenticator that decided; empty if none did.
    pub authenticator: String,
    pub steps: Vec<LoginStep>,
    pub took: Duration,
    /// A warning about the exchange; usually empty.
    pub remark: String,
}
