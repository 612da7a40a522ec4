//! What a caller tells the limits about a login, before and after its password is checked.

use std::time::Instant;

use portcullis_model::auth::{LookupName, UserPresence};

/// A password or proof that a client has sent.
pub struct Attempt<'a> {
    /// The chain that decides; empty for the dashboard.
    pub chain: &'a str,
    pub secret: &'a [u8],
    /// The secret is a SCRAM proof, which differs at each login although the password is the same.
    pub is_proof: bool,
    /// This ID and the network of `address` together identify the client.
    pub client_id: &'a str,
    /// The IP address of the client. Any other text means that the address is unknown.
    pub address: &'a str,
    /// The namespace of the caller's key, or empty. Each tenant's broker can have its own network with the same addresses.
    pub tenant: &'a str,
    /// The address has no limit, because it is that of a gateway or an operator has exempted it.
    pub is_address_exempt: bool,
    /// The client has a certificate, and an authenticator of the chain checks certificates.
    pub can_use_certificate: bool,
    /// The client ID is a random secret, so it identifies the client in any network.
    pub has_secret_id: bool,
    /// The client has proved otherwise that it has logged in with the name.
    pub is_signed_in: bool,
    /// Until when the attempt may wait for other checks of the same name.
    pub deadline: Instant,
}

/// The name that one authenticator of the chain would look up.
pub struct LinkName<'a> {
    /// The position of the authenticator in the chain.
    pub link: usize,
    pub authenticator: &'a str,
    pub name: LookupName<'a>,
    pub presence: UserPresence,
}

impl<'a> LinkName<'a> {
    /// The only name of an attempt that needs no chain.
    pub const fn single(name: LookupName<'a>) -> Self {
        Self {
            link: 0,
            authenticator: "",
            name,
            presence: UserPresence::Stored,
        }
    }
}

/// What one authenticator has said about the password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkAnswer {
    /// The authenticator has compared the password, and has not accepted it.
    Wrong,
    /// The authenticator has passed the login on. Some backends also answer a wrong password in this way.
    NotFound,
    /// The password is right, although the authenticator may have denied the login for another reason.
    Right,
    /// The authenticator was not asked, or has stopped before the comparison.
    Unchecked,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The position in the chain of the authenticator that allowed the client. `None`: the client does not become known.
    Right(Option<usize>),
    Wrong,
    /// There is no decision, but the client may have learned that the password is wrong. The guess counts for the name only.
    Inconclusive,
    /// The password was not checked.
    Unchecked,
}
