//! The requests that each node executes for itself, with their responses and their encoding.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::peer::v1::node_request::Request;
use portcullis_client::pb::peer::v1::{AuditCheckpoints, AuditQuery, Authenticator, CacheCursor, ImportRepetition};
use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, CachePages, ClusterKey, CopyPage, CopyRequest, GuessCursor, GuessPage,
    Health, LoginCursor, LoginEntry, LoginPage, LoginTest, LoginTestResult, ProviderTest, Secret,
};
use portcullis_store::SecretText;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::raft::{decode, encode};
use crate::reads::silences::Silences;

/// Ties a request to the type of its response, for the caller and for the node that executes it.
pub trait TypedRequest: Into<NodeRequest> {
    type Response: Serialize + DeserializeOwned;

    /// Identifies the type of the response between nodes. It never changes.
    const TAG: u32;

    fn respond(&self, response: Self::Response) -> Result<NodeResponse, String> {
        let encoded = encode(&(Self::TAG, response));
        encoded.map(NodeResponse).map_err(|error| error.to_string())
    }
}

/// An encoded response. Has no `Debug`, because it can contain a key.
pub struct NodeResponse(pub(super) Bytes);

impl NodeResponse {
    pub(super) fn read<R: TypedRequest>(&self) -> Result<R::Response, String> {
        let invalid = |error: io::Error| error.to_string();
        if decode::<u32>(&self.0).map_err(invalid)? != R::TAG {
            return Err("the response has another type".to_owned());
        }
        let (_tag, response): (u32, R::Response) = decode(&self.0).map_err(invalid)?;
        Ok(response)
    }
}

/// What a node has done with a piece of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PieceResult {
    Taken,
    /// The import still works on earlier pieces, or lacks one of them.
    TooEarly,
    NoSuchImport,
}

/// Declares a type for each `Name { fields } -> Response as TAG`, and [`NodeRequest`] with a variant for each.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident { $($field:ident: $kind:ty),* } -> $response:ty as $tag:literal;)*) => {
        /// A request that each node executes for itself.
        #[derive(Clone, Debug, PartialEq)]
        pub enum NodeRequest {
            $($name($name),)*
        }

        $(
            $(#[$doc])*
            #[derive(Clone, Debug, PartialEq)]
            pub struct $name {
                $(pub $field: $kind,)*
            }

            impl TypedRequest for $name {
                type Response = $response;
                const TAG: u32 = $tag;
            }

            impl From<$name> for NodeRequest {
                fn from(request: $name) -> Self {
                    Self::$name(request)
                }
            }
        )*
    };
}

requests! {
    ResetMetrics { key: AuthenticatorKey } -> () as 0;
    PurgeCache { key: AuthenticatorKey } -> () as 0;
    /// Connects to the backend of an authenticator that need not be stored. Returns its state, and how long the test took.
    TestAuthenticator { record: Box<AuthenticatorRecord> } -> (Health, Duration) as 1;
    /// Decides a login without counting or logging it.
    TestLogin { login: Box<LoginTest> } -> LoginTestResult as 2;
    StopImport { id: String } -> () as 0;
    /// Asks for the bad rows of an import, as CSV.
    ImportBadRows { id: String } -> Vec<u8> as 3;
    /// Imports the file that the node has kept of an earlier import.
    RepeatImport { repetition: Box<ImportRepetition> } -> () as 0;
    /// Asks for verified passwords and for rules from logins.
    ReadCaches { cursor: CacheCursor } -> CachePages as 4;
    /// Replaces the key with which the node identifies itself.
    RotateIdentity {} -> () as 0;
    /// Checks that the node has the root key with this id. For `auto`, the request has the key.
    PrepareRootKey { id: String, key: Option<ClusterKey> } -> () as 0;
    /// Asks for the `auto` root key with this id.
    ReadRootKey { id: String } -> ClusterKey as 5;
    /// Returns lines of the audit files, and the sequence number up to which the files were read.
    ReadAudit { query: Box<AuditQuery> } -> (Vec<String>, u64) as 6;
    /// Returns the number of events, and what is wrong with them.
    VerifyAudit { heads: Vec<String> } -> (u64, Vec<String>) as 7;
    /// Asks for wrong passwords and known clients.
    ReadGuesses { cursor: GuessCursor } -> GuessPage as 8;
    /// Forgets the wrong passwords of the name or the address with this tag.
    Unlock { name: u64 } -> () as 0;
    /// Returns when the node has applied this revision.
    AwaitRevision { revision: u64 } -> () as 0;
    /// Asks for remembered logins. Returns the run of the node, and a page of them.
    ReadLogins { cursor: LoginCursor } -> (u64, LoginPage) as 9;
    /// Adds remembered logins, if the node has the key for tickets with this id.
    AddLogins { key_id: String, entries: Vec<LoginEntry> } -> () as 0;
    /// Asks for a page of all state outside Raft. From cluster version 4 on, it replaces the three requests that read one kind each.
    ReadCopies { request: Box<CopyRequest> } -> CopyPage as 10;
    /// Asks the leader for how long each node has had no confirmation.
    ReadSilences {} -> Silences as 11;
    StopBulkChange { id: String } -> () as 0;
    ContinueBulkChange { id: String } -> () as 0;
    /// Asks for a part of the file with the passwords that an import has generated. At its end, the node forgets them.
    TakeImportPasswords { id: String, session: String, offset: u64 } -> Vec<u8> as 3;
    /// Adds a piece to the file of an import that the API key `by` runs.
    AddToImport { upload: String, by: String, offset: u64, data: Secret } -> PieceResult as 13;
    /// Asks for the encoded `SiteContacts` of the node.
    ReadSiteContacts {} -> Vec<u8> as 3;
    /// Tests an OpenID provider that need not be stored. The error says why the provider has failed the test.
    TestProvider { settings: SecretText } -> Result<ProviderTest, String> as 12;
}

impl NodeRequest {
    /// Whether the request shows audit events or imported rows to an operator, or tests passwords and secrets.
    pub(super) fn reveals_data(&self) -> bool {
        matches!(
            self,
            Self::TestAuthenticator(_)
                | Self::TestLogin(_)
                | Self::TestProvider(_)
                | Self::ImportBadRows(_)
                | Self::TakeImportPasswords(_)
                | Self::ReadAudit(_)
                | Self::VerifyAudit(_)
        )
    }

    pub(super) fn encode(self) -> io::Result<Request> {
        let authenticator = |AuthenticatorKey { chain, id }| Authenticator { chain, id };
        Ok(match self {
            Self::ResetMetrics(request) => Request::ResetMetrics(authenticator(request.key)),
            Self::PurgeCache(request) => Request::PurgeCache(authenticator(request.key)),
            Self::TestAuthenticator(request) => Request::TestAuthenticator(encode(&request.record)?),
            // An older node refuses this request. It must not test the login without its certificate.
            Self::TestLogin(TestLogin { login }) if !login.cert_pem.is_empty() => {
                Request::TestCertificateLogin(encode(&(&login, &login.cert_pem))?)
            }
            Self::TestLogin(request) => Request::TestLogin(encode(&request.login)?),
            Self::TestProvider(request) => Request::TestProvider(encode(&request.settings)?),
            Self::StopImport(request) => Request::StopImport(request.id),
            Self::StopBulkChange(request) => Request::StopBulkChange(request.id),
            Self::ContinueBulkChange(request) => Request::ContinueBulkChange(request.id),
            Self::TakeImportPasswords(request) => {
                Request::TakeImportPasswords(encode(&(request.id, request.session, request.offset))?)
            }
            Self::AddToImport(piece) => {
                Request::AddToImport(encode(&(piece.upload, piece.by, piece.offset, piece.data.expose()))?)
            }
            Self::ImportBadRows(request) => Request::ImportBadRows(request.id),
            Self::RepeatImport(request) => Request::RepeatImport(*request.repetition),
            Self::ReadCaches(request) => Request::ReadCaches(request.cursor),
            Self::ReadGuesses(request) => Request::ReadGuesses(encode(&request.cursor)?),
            Self::ReadLogins(request) => Request::ReadLogins(encode(&request.cursor)?),
            Self::ReadCopies(request) => Request::ReadCopies(encode(&request.request)?),
            Self::AddLogins(request) => Request::AddLogins(encode(&(request.key_id, request.entries))?),
            Self::Unlock(request) => Request::Unlock(request.name),
            Self::AwaitRevision(request) => Request::AwaitRevision(request.revision),
            Self::ReadSilences(_) => Request::ReadSilences(true),
            Self::ReadSiteContacts(_) => Request::ReadSiteContacts(true),
            Self::RotateIdentity(_) => Request::RotateIdentity(true),
            Self::PrepareRootKey(request) => Request::PrepareRootKey(encode(&(request.id, request.key))?),
            Self::ReadRootKey(request) => Request::ReadRootKey(request.id),
            Self::ReadAudit(request) => Request::ReadAudit(*request.query),
            Self::VerifyAudit(request) => Request::VerifyAudit(AuditCheckpoints { heads: request.heads }),
        })
    }

    pub(super) fn decode(request: Request) -> io::Result<Self> {
        let key = |Authenticator { chain, id }| AuthenticatorKey { chain, id };
        Ok(match request {
            Request::ResetMetrics(sent) => ResetMetrics { key: key(sent) }.into(),
            Request::PurgeCache(sent) => PurgeCache { key: key(sent) }.into(),
            Request::TestAuthenticator(sent) => decode(&sent).map(|record| TestAuthenticator { record })?.into(),
            Request::TestLogin(sent) => decode(&sent).map(|login| TestLogin { login })?.into(),
            Request::TestCertificateLogin(sent) => {
                let (login, cert_pem) = decode(&sent)?;
                let login = Box::new(LoginTest { cert_pem, ..login });
                TestLogin { login }.into()
            }
            Request::TestProvider(sent) => decode(&sent).map(|settings| TestProvider { settings })?.into(),
            Request::StopImport(id) => StopImport { id }.into(),
            Request::StopBulkChange(id) => StopBulkChange { id }.into(),
            Request::ContinueBulkChange(id) => ContinueBulkChange { id }.into(),
            Request::TakeImportPasswords(sent) => decode(&sent)
                .map(|(id, session, offset)| TakeImportPasswords { id, session, offset })?
                .into(),
            Request::AddToImport(sent) => {
                let (upload, by, offset, data): (_, _, _, Vec<u8>) = decode(&sent)?;
                let data = Secret::new(data);
                AddToImport {
                    upload,
                    by,
                    offset,
                    data,
                }
                .into()
            }
            Request::ImportBadRows(id) => ImportBadRows { id }.into(),
            Request::RepeatImport(sent) => RepeatImport {
                repetition: sent.into(),
            }
            .into(),
            Request::ReadCaches(cursor) => ReadCaches { cursor }.into(),
            Request::ReadGuesses(sent) => decode(&sent).map(|cursor| ReadGuesses { cursor })?.into(),
            Request::ReadLogins(sent) => decode(&sent).map(|cursor| ReadLogins { cursor })?.into(),
            Request::ReadCopies(sent) => decode(&sent).map(|request| ReadCopies { request })?.into(),
            Request::AddLogins(sent) => decode(&sent)
                .map(|(key_id, entries)| AddLogins { key_id, entries })?
                .into(),
            Request::Unlock(name) => Unlock { name }.into(),
            Request::AwaitRevision(revision) => AwaitRevision { revision }.into(),
            Request::ReadSilences(_) => ReadSilences {}.into(),
            Request::ReadSiteContacts(_) => ReadSiteContacts {}.into(),
            Request::RotateIdentity(_) => RotateIdentity {}.into(),
            Request::PrepareRootKey(sent) => decode(&sent).map(|(id, key)| PrepareRootKey { id, key })?.into(),
            Request::ReadRootKey(id) => ReadRootKey { id }.into(),
            Request::ReadAudit(query) => ReadAudit { query: query.into() }.into(),
            Request::VerifyAudit(AuditCheckpoints { heads }) => VerifyAudit { heads }.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use portcullis_model::auth::{Reason, Timestamp};
    use serde_json::json;

    use super::*;

    /// The responses as release 0.1.0 declares them.
    #[derive(Serialize)]
    enum ReleasedResponse {
        Done,
        AuthenticatorTested { health: Health, took: Duration },
        LoginTested(Box<LoginTestResult>),
        ImportBadRows(Vec<u8>),
        Caches(CachePages),
        RootKey(ClusterKey),
        AuditLines(Vec<String>, u64),
        AuditVerified(u64, Vec<String>),
    }

    /// `released`: the same response in release 0.1.0.
    fn check<R>(request: R, response: R::Response, released: impl FnOnce(R::Response) -> ReleasedResponse)
    where
        R: TypedRequest<Response: Clone + Debug + PartialEq>,
    {
        let sent = request.respond(response.clone()).unwrap();
        assert_eq!(sent.read::<R>().unwrap(), response);
        assert_eq!(sent.0, encode(&released(response)).unwrap());
        let request: NodeRequest = request.into();
        assert_eq!(NodeRequest::decode(request.clone().encode().unwrap()).unwrap(), request);
    }

    #[test]
    fn requests_survive_encoding_and_responses_keep_the_bytes_of_the_first_release() {
        use ReleasedResponse as Old;
        let id = || "a".to_owned();
        let root = ClusterKey::new([7; 32]);
        let lines = vec!["line".to_owned()];
        let key = || AuthenticatorKey {
            chain: "global".to_owned(),
            id: id(),
        };
        check(ResetMetrics { key: key() }, (), |()| Old::Done);
        check(PurgeCache { key: key() }, (), |()| Old::Done);
        check(StopImport { id: id() }, (), |()| Old::Done);
        check(RotateIdentity {}, (), |()| Old::Done);
        check(
            PrepareRootKey {
                id: id(),
                key: Some(root.clone()),
            },
            (),
            |()| Old::Done,
        );
        check(ReadRootKey { id: id() }, root, Old::RootKey);
        check(ImportBadRows { id: id() }, vec![1, 200], Old::ImportBadRows);
        let query = Box::default();
        let heads = lines.clone();
        check(ReadAudit { query }, (lines.clone(), 300), |(lines, end)| {
            Old::AuditLines(lines, end)
        });
        check(VerifyAudit { heads }, (300, lines), |(events, problems)| {
            Old::AuditVerified(events, problems)
        });

        let record = json!({
            "key": key(), "mechanism": "jwt", "backend": "", "enabled": true, "settings": "{}", "precondition": "",
            "on_failure": "Next", "timeout": Duration::ZERO, "revision": 1, "updated_at": 2, "updated_by": "ann",
        });
        let record = serde_json::from_value(record).unwrap();
        let took = Duration::from_millis(1500);
        check(
            TestAuthenticator { record },
            (Health::connected(Timestamp(5)), took),
            |(health, took)| Old::AuthenticatorTested { health, took },
        );

        let login = Box::new(LoginTest {
            username: "ann".to_owned(),
            ..LoginTest::default()
        });
        let result = LoginTestResult {
            outcome: Err(Reason::Locked),
            authenticator: id(),
            steps: Vec::new(),
            took,
            remark: String::new(),
        };
        check(TestLogin { login }, result, |result| Old::LoginTested(result.into()));

        let pages = json!({"run": 9, "grants": {"entries": [], "next": 300, "has_more": true}, "passwords": null});
        let cursor = CacheCursor::default();
        let pages = serde_json::from_value(pages).unwrap();
        check(ReadCaches { cursor }, pages, Old::Caches);
    }

    #[test]
    fn the_certificate_of_a_tested_login_reaches_other_nodes() {
        let login = Box::new(LoginTest {
            cert_pem: b"pem".to_vec(),
            ..LoginTest::default()
        });
        let request = NodeRequest::from(TestLogin { login });
        assert_eq!(NodeRequest::decode(request.clone().encode().unwrap()).unwrap(), request);
    }

    #[test]
    fn a_response_of_another_type_is_an_error() {
        let rows = ImportBadRows { id: String::new() }.respond(Vec::new()).unwrap();
        assert_eq!(
            rows.read::<StopImport>(),
            Err("the response has another type".to_owned())
        );
    }
}
