//! What tickets and remembered logins keep of a login besides its [`Client`].
//!
//! The facts follow the bytes that release 0.3.0 has written, which ignores them. They are a list of numbered values. A reader skips
//! the numbers that it does not know, so a later release can add more.
//!
//! [`Client`]: super::Client

use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use portcullis_model::auth::{ConnectionValues, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

const ADDRESS: u8 = 1;
const ZONE: u8 = 2;
const COMMON_NAME: u8 = 3;
const CERTIFICATE_SUBJECT: u8 = 4;
const CERTIFICATE: u8 = 5;
/// The client has a certificate that is not kept.
const UNKNOWN_CERTIFICATE: u8 = 6;
const CLIENT_ID: u8 = 7;
const END: u8 = 8;
const SESSION_SCOPE: u8 = 9;
const TAGGED: u8 = 10;
const DENYING_GROUP: u8 = 11;
const STORED_USERNAME: u8 = 12;
const START: u8 = 13;

/// What a node has of the login of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum KeptLogin {
    /// The node has guessed the client from its names.
    #[default]
    Nothing,
    /// Release 0.3.0 has kept who the client is, and no more.
    WithoutFacts,
    Whole(Box<LoginFacts>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LoginFacts {
    pub(super) connection: ConnectionValues,
    /// Further IDs of the client: the sent one and its replacement, or the spelling that its backend stores.
    pub(super) client_ids: Vec<String>,
    /// When the client must log in again.
    pub(super) ends_at: Option<Timestamp>,
    /// When the client's token or certificate has become valid. Only a fast clock admits it before.
    pub(super) starts_at: Option<Timestamp>,
    /// The mountpoint or virtual host, if the broker keeps a session for the client ID in each.
    pub(super) session_scope: Option<String>,
    /// The broker marks each question of this client, because its login has proved another name than it has sent.
    pub(super) is_tagged: bool,
    /// Only the denials of these groups apply.
    pub(super) denying_groups: Vec<String>,
    /// How the backend stores the user name, if the client has spelled it differently.
    pub(super) stored_usernames: Vec<String>,
}

type NumberedValues<'a> = Vec<(u8, &'a [u8])>;

impl KeptLogin {
    pub(super) fn facts(&self) -> Option<&LoginFacts> {
        match self {
            Self::Whole(facts) => Some(facts),
            Self::Nothing | Self::WithoutFacts => None,
        }
    }

    /// Encodes a value in the form of release 0.3.0, and the facts behind it.
    pub(super) fn encode_behind(&self, released: &impl Serialize) -> Option<Vec<u8>> {
        let Some(facts) = self.facts() else {
            return encode_frame(released).ok();
        };
        let end = facts.ends_at.map(|end| end.0.to_le_bytes());
        let start = facts.starts_at.map(|start| start.0.to_le_bytes());
        let mut values = facts.numbered(end.as_ref());
        values.extend(start.as_ref().map(|start| (START, start.as_slice())));
        encode_frame(&(released, values)).ok()
    }

    /// The opposite of [`Self::encode_behind`].
    pub(super) fn decode_behind<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, Self)> {
        if let Ok(((released, values), _)) = decode_frame::<(T, NumberedValues<'_>)>(bytes) {
            return Some((released, Self::Whole(Box::new(LoginFacts::from_numbered(values)?))));
        }
        let (released, rest) = decode_frame(bytes).ok()?;
        rest.is_empty().then_some((released, Self::WithoutFacts))
    }
}

impl LoginFacts {
    /// Leaves out what is empty, so most tickets grow only by the address.
    fn numbered<'a>(&'a self, end: Option<&'a [u8; 8]>) -> NumberedValues<'a> {
        let connection = &self.connection;
        let texts = [
            (ADDRESS, &connection.peer_host),
            (ZONE, &connection.zone),
            (COMMON_NAME, &connection.cert_common_name),
            (CERTIFICATE_SUBJECT, &connection.cert_subject),
        ];
        let mut values = NumberedValues::new();
        for (number, text) in texts {
            debug_assert!(text.is_some(), "a login has all its values");
            values.extend(
                text.iter()
                    .filter(|text| !text.is_empty())
                    .map(|text| (number, text.as_bytes())),
            );
        }
        match connection.cert_pem.as_deref() {
            None => values.push((UNKNOWN_CERTIFICATE, &[])),
            Some([]) => {}
            Some(certificate) => values.push((CERTIFICATE, certificate)),
        }

        values.extend(self.client_ids.iter().map(|id| (CLIENT_ID, id.as_bytes())));
        values.extend(end.map(|end| (END, end.as_slice())));
        values.extend(self.session_scope.iter().map(|scope| (SESSION_SCOPE, scope.as_bytes())));
        values.extend(
            self.denying_groups
                .iter()
                .map(|group| (DENYING_GROUP, group.as_bytes())),
        );
        values.extend(
            self.stored_usernames
                .iter()
                .map(|name| (STORED_USERNAME, name.as_bytes())),
        );
        if self.is_tagged {
            values.push((TAGGED, &[]));
        }
        values
    }

    fn from_numbered(values: NumberedValues<'_>) -> Option<Self> {
        let mut facts = Self::of_empty_connection();
        for (number, bytes) in values {
            let text = || String::from_utf8(bytes.to_vec()).ok();
            match number {
                ADDRESS => facts.connection.peer_host = Some(text()?),
                ZONE => facts.connection.zone = Some(text()?),
                COMMON_NAME => facts.connection.cert_common_name = Some(text()?),
                CERTIFICATE_SUBJECT => facts.connection.cert_subject = Some(text()?),
                CERTIFICATE => facts.connection.cert_pem = Some(bytes.to_vec()),
                UNKNOWN_CERTIFICATE => facts.connection.cert_pem = None,
                CLIENT_ID => facts.client_ids.push(text()?),
                END => facts.ends_at = Some(Timestamp(u64::from_le_bytes(bytes.try_into().ok()?))),
                START => facts.starts_at = Some(Timestamp(u64::from_le_bytes(bytes.try_into().ok()?))),
                SESSION_SCOPE => facts.session_scope = Some(text()?),
                DENYING_GROUP => facts.denying_groups.push(text()?),
                STORED_USERNAME => facts.stored_usernames.push(text()?),
                TAGGED => facts.is_tagged = true,
                _ => {}
            }
        }
        Some(facts)
    }

    /// The facts of a client that has no address, no zone and no certificate.
    pub(super) fn of_empty_connection() -> Self {
        let connection = ConnectionValues {
            peer_host: Some(String::new()),
            zone: Some(String::new()),
            cert_common_name: Some(String::new()),
            cert_subject: Some(String::new()),
            cert_pem: Some(Vec::new()),
        };
        Self {
            connection,
            ..Self::default()
        }
    }
}
