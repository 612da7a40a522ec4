//! An LDAP connection (RFC 4511) that sends one request at a time: StartTLS, bind or search.
//!
//! The connections of `ldap3` read messages of any length and nesting, so a server could exhaust the memory or the stack of this node.

use bytes::BytesMut;
use ldap3::LdapResult;
use portcullis_model::auth::ProviderError;
use portcullis_model::text::deepest_cause;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::ber::{
    BOOLEAN, BerElement, ENUMERATED, INTEGER, OCTET_STRING, SEQUENCE, SET, element, expect, next_element,
};
use super::entry::{LdapAttribute, LdapEntry};
use super::query::LdapQuery;
use crate::connections::address::Address;
use crate::connections::pool::QueryError;
use crate::connections::ssl::{TlsClient, explain_tls_error};

const PROTOCOL_VERSION: u8 = 3;
/// Larger IDs would need a second byte.
const MAX_MESSAGE_ID: u8 = 127;
/// Maximum length of a response, in bytes.
const MAX_MESSAGE: usize = 256 << 10;
/// Two entries are enough to know that a search is ambiguous.
const MAX_ENTRIES: u8 = 2;
/// A search finds at most this many groups of a client. A larger number would need a second byte in the request.
const MAX_SEARCHED_GROUPS: u8 = 127;
/// This list of attributes asks for none (RFC 4511 section 4.5.1.8).
const NO_ATTRIBUTES: &str = "1.1";

/// Result codes (RFC 4511, appendix A).
pub(super) const SUCCESS: u32 = 0;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const REFERRAL: u32 = 10;
pub(super) const NO_SUCH_OBJECT: u32 = 32;
pub(super) const INVALID_DN_SYNTAX: u32 = 34;
pub(super) const INVALID_CREDENTIALS: u32 = 49;
const BUSY: u32 = 51;
const UNAVAILABLE: u32 = 52;

// Tags of the BER elements that LDAP defines.
const REQUEST_NAME: u8 = 0x80;
const SIMPLE_PASSWORD: u8 = 0x80;
const BIND_REQUEST: u8 = 0x60;
const BIND_RESPONSE: u8 = 0x61;
const SEARCH_REQUEST: u8 = 0x63;
const SEARCH_ENTRY: u8 = 0x64;
const SEARCH_DONE: u8 = 0x65;
const SEARCH_REFERENCE: u8 = 0x73;
const EXTENDED_REQUEST: u8 = 0x77;
const EXTENDED_RESPONSE: u8 = 0x78;

#[derive(Clone)]
pub(super) struct LdapServer {
    pub(super) address: Address,
    pub(super) tls: Option<TlsClient>,
    /// Whether TLS starts with a request instead of the connection.
    pub(super) starttls: bool,
}

/// The response to a search.
pub(super) struct SearchResult {
    /// The first matches, at most [`MAX_ENTRIES`] or [`MAX_SEARCHED_GROUPS`].
    pub(super) entries: Vec<LdapEntry>,
    /// Whether parts of the subtree are on other servers.
    pub(super) has_references: bool,
    pub(super) result: LdapResult,
}

impl SearchResult {
    /// The DNs of all groups. A part of them would not do, because a missing group can be one that denies.
    pub(super) fn groups(self) -> Result<Vec<String>, QueryError> {
        match self.result.rc {
            SUCCESS | NO_SUCH_OBJECT => Ok(self.entries.into_iter().map(|entry| entry.dn).collect()),
            _ => Err(refused(&self.result)),
        }
    }

    /// The only matching entry. Several entries are an error.
    pub(super) fn single(mut self) -> Result<Option<LdapEntry>, QueryError> {
        match self.result.rc {
            SUCCESS | NO_SUCH_OBJECT if self.entries.len() < 2 => Ok(self.entries.pop()),
            SUCCESS | SIZE_LIMIT_EXCEEDED => Err(ambiguous()),
            _ => Err(refused(&self.result)),
        }
    }
}

struct LdapMessage<'m> {
    id: &'m [u8],
    operation: BerElement<'m>,
}

struct LdapResponse {
    tag: u8,
    content: Vec<u8>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub(super) struct LdapConnection {
    stream: Box<dyn Stream>,
    received: BytesMut,
    message_id: u8,
    /// Whether the last request has its last response.
    is_idle: bool,
}

impl LdapConnection {
    /// Connects without a bind.
    pub(super) async fn open(server: &LdapServer) -> Result<Self, String> {
        let stream = server.address.connect().await;
        let stream = stream.map_err(|error| deepest_cause(&error))?;
        let mut connection = Self::new(Box::new(stream));
        let Some(tls) = &server.tls else {
            return Ok(connection);
        };
        if server.starttls {
            connection.start_tls().await?;
        }
        let stream = tls.connect(&server.address.host, connection.stream).await;
        let stream = stream.map_err(|error| format!("no TLS: {}", explain_tls_error(deepest_cause(&error))))?;
        // Drop the bytes from before the handshake, because anyone in the network could have sent them.
        Ok(Self::new(Box::new(stream)))
    }

    fn new(stream: Box<dyn Stream>) -> Self {
        Self {
            stream,
            received: BytesMut::new(),
            message_id: 0,
            is_idle: true,
        }
    }

    /// Whether another request can be sent.
    pub(super) fn is_idle(&self) -> bool {
        self.is_idle
    }

    async fn start_tls(&mut self) -> Result<(), String> {
        const OID: &[u8] = b"1.3.6.1.4.1.1466.20037";
        let request = [element(REQUEST_NAME, OID)];
        let result = self.request(EXTENDED_REQUEST, &request, EXTENDED_RESPONSE).await;
        let result = result.map_err(|error| ProviderError::from(error).detail)?;
        if result.rc != SUCCESS {
            return Err(format!("the LDAP server refuses StartTLS: {}", describe(&result)));
        }
        Ok(())
    }

    /// Binds as a user. The caller must refuse empty names and passwords: such a bind succeeds without authentication
    /// (RFC 4513, section 5.1.2).
    pub(super) async fn bind(&mut self, dn: &str, password: &[u8]) -> Result<LdapResult, QueryError> {
        let request = [
            element(INTEGER, &[PROTOCOL_VERSION]),
            element(OCTET_STRING, dn.as_bytes()),
            element(SIMPLE_PASSWORD, password),
        ];
        self.request(BIND_REQUEST, &request, BIND_RESPONSE).await
    }

    /// Searches for the first entries that match. Referrals are not followed.
    pub(super) async fn search(
        &mut self,
        query: &LdapQuery,
        attributes: &[String],
    ) -> Result<SearchResult, QueryError> {
        const BASE_OBJECT: u8 = 0;
        const SUBTREE: u8 = 2;
        const NEVER_DEREFERENCE_ALIASES: u8 = 0;
        let mut attributes: Vec<_> = attributes
            .iter()
            .map(|name| element(OCTET_STRING, name.as_bytes()))
            .collect();
        let mut max_entries = MAX_ENTRIES;
        if query.lists_groups {
            attributes = vec![element(OCTET_STRING, NO_ATTRIBUTES.as_bytes())];
            max_entries = MAX_SEARCHED_GROUPS;
        }
        let request = [
            element(OCTET_STRING, query.base.as_bytes()),
            element(ENUMERATED, &[if query.is_base_only { BASE_OBJECT } else { SUBTREE }]),
            element(ENUMERATED, &[NEVER_DEREFERENCE_ALIASES]),
            element(INTEGER, &[max_entries]),
            // No time limit, and values as well as names.
            element(INTEGER, &[0]),
            element(BOOLEAN, &[0]),
            query.filter.clone(),
            element(SEQUENCE, &attributes.concat()),
        ];
        self.send(SEARCH_REQUEST, &request).await?;

        let mut entries = Vec::new();
        let mut has_references = false;
        let result = loop {
            let LdapResponse { tag, content } = self.receive().await?;
            match tag {
                SEARCH_REFERENCE => has_references = true,
                // The server ignores the maximum.
                SEARCH_ENTRY if entries.len() >= usize::from(max_entries) => return Err(ambiguous()),
                SEARCH_ENTRY => entries.push(parse_entry(&content).ok_or_else(unexpected)?),
                SEARCH_DONE => break self.finish(&content)?,
                _ => return Err(unexpected()),
            }
        };
        Ok(SearchResult {
            entries,
            has_references,
            result,
        })
    }

    /// Sends a request that has a single response.
    async fn request(&mut self, tag: u8, request: &[Vec<u8>], response_tag: u8) -> Result<LdapResult, QueryError> {
        self.send(tag, request).await?;
        let response = self.receive().await?;
        if response.tag != response_tag {
            return Err(unexpected());
        }
        self.finish(&response.content)
    }

    async fn send(&mut self, tag: u8, request: &[Vec<u8>]) -> Result<(), QueryError> {
        self.is_idle = false;
        self.message_id = self.message_id % MAX_MESSAGE_ID + 1;
        let request = [element(INTEGER, &[self.message_id]), element(tag, &request.concat())];
        let message = element(SEQUENCE, &request.concat());
        self.stream.write_all(&message).await.map_err(connection_lost)?;
        self.stream.flush().await.map_err(connection_lost)
    }

    /// Waits for a response to the last request.
    async fn receive(&mut self) -> Result<LdapResponse, QueryError> {
        let message = self.read_message().await?;
        let LdapMessage { id, operation } = parse_message(&message).ok_or_else(unexpected)?;
        if id != [self.message_id] {
            // Servers use the ID 0 to announce that they close the connection.
            let why = "the LDAP server ended the session";
            return Err(QueryError::ConnectionLost(why.to_owned()));
        }
        Ok(LdapResponse {
            tag: operation.tag,
            content: operation.content.to_vec(),
        })
    }

    /// Waits until a whole message has arrived.
    async fn read_message(&mut self) -> Result<BytesMut, QueryError> {
        loop {
            let mut rest = &*self.received;
            if next_element(&mut rest).is_some() {
                let length = self.received.len() - rest.len();
                return Ok(self.received.split_to(length));
            }
            if self.received.first().is_some_and(|tag| *tag != SEQUENCE) {
                return Err(unexpected());
            }
            if self.received.len() > MAX_MESSAGE {
                return Err(QueryError::bad_response(format!(
                    "a response is longer than {MAX_MESSAGE} bytes"
                )));
            }
            self.received.reserve(4096);
            let length = self.stream.read_buf(&mut self.received).await;
            if length.map_err(connection_lost)? == 0 {
                let why = "the LDAP server closed the connection";
                return Err(QueryError::ConnectionLost(why.to_owned()));
            }
        }
    }

    /// Reads the result of a request.
    fn finish(&mut self, content: &[u8]) -> Result<LdapResult, QueryError> {
        let result = parse_result(content).ok_or_else(unexpected)?;
        // Behind a balancer, a new connection may reach another server.
        if matches!(result.rc, BUSY | UNAVAILABLE) {
            let why = format!("the LDAP server cannot answer now: {}", describe(&result));
            return Err(QueryError::ConnectionLost(why));
        }
        self.is_idle = true;
        Ok(result)
    }
}

fn parse_message(mut message: &[u8]) -> Option<LdapMessage<'_>> {
    let mut message = expect(&mut message, SEQUENCE)?;
    let id = expect(&mut message, INTEGER)?;
    let operation = next_element(&mut message)?;
    Some(LdapMessage { id, operation })
}

fn parse_result(mut content: &[u8]) -> Option<LdapResult> {
    let &[code] = expect(&mut content, ENUMERATED)? else {
        return None;
    };
    let _matched_dn = expect(&mut content, OCTET_STRING)?;
    let text = expect(&mut content, OCTET_STRING)?;
    Some(LdapResult {
        rc: code.into(),
        matched: String::new(),
        text: String::from_utf8_lossy(text).into_owned(),
        refs: Vec::new(),
        ctrls: Vec::new(),
    })
}

fn parse_entry(mut content: &[u8]) -> Option<LdapEntry> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let dn = text(expect(&mut content, OCTET_STRING)?)?;
    let mut list = expect(&mut content, SEQUENCE)?;
    let mut attributes = Vec::new();
    while !list.is_empty() {
        let mut attribute = expect(&mut list, SEQUENCE)?;
        let name = text(expect(&mut attribute, OCTET_STRING)?)?;
        let mut set = expect(&mut attribute, SET)?;
        let mut values = Vec::new();
        while !set.is_empty() {
            values.push(expect(&mut set, OCTET_STRING)?.to_vec());
        }
        attributes.push(LdapAttribute { name, values });
    }
    Some(LdapEntry { dn, attributes })
}

/// The name of the result code and the message, without the DN, which can contain client data.
pub(super) fn describe(result: &LdapResult) -> String {
    let code = result.to_string();
    let code = code.split(", dn:").next().unwrap_or_default();
    match result.text.as_str() {
        "" => code.to_owned(),
        text => format!("{code}: {text}"),
    }
}

/// The error of a request that the server refuses.
pub(super) fn refused(result: &LdapResult) -> QueryError {
    if result.rc == REFERRAL {
        return QueryError::bad_response(
            "the LDAP server refers to another server. Enter that server's address instead",
        );
    }
    QueryError::bad_response(format!("the LDAP server refuses the request: {}", describe(result)))
}

fn ambiguous() -> QueryError {
    QueryError::bad_response("several entries match the client")
}

fn unexpected() -> QueryError {
    QueryError::bad_response("the response is not valid LDAP")
}

fn connection_lost(error: std::io::Error) -> QueryError {
    QueryError::ConnectionLost(explain_tls_error(deepest_cause(&error)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    use super::{parse_entry, parse_message, parse_result};

    #[test]
    fn invalid_entries_are_refused() {
        assert!(parse_entry(&[4, 0, 0x30, 0]).is_some());
        for bytes in [
            &[][..],
            &[4, 0],
            &[4, 0, 4, 0],
            &[4, 0, 0x30, 2, 0x30, 0],
            &[4, 1, 0xff, 0x30, 0],
        ] {
            assert!(parse_entry(bytes).is_none(), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _message = parse_message(&bytes);
            let _result = parse_result(&bytes);
            let _entry = parse_entry(&bytes);
        }
    }
}
