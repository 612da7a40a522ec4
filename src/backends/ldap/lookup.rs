//! Looks clients up in an LDAP directory, and checks their passwords by hash or bind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ldap3::LdapResult;
use portcullis_model::auth::{
    AuthenticatorKey, ClientIdentity, Clock, Credentials, Feature, ProviderError, Reason, Rejection, Secret, Verdict,
};
use zeroize::Zeroizing;

use super::connection::{
    INVALID_CREDENTIALS, INVALID_DN_SYNTAX, LdapConnection, LdapServer, SUCCESS, SearchResult, describe, refused,
};
use super::entry::{IS_ENABLED, LdapAttribute, LdapEntry};
use super::locks;
use super::locks::{LOCKOUT_DURATION, POLICY};
use super::query::{LdapQuery, name_parts};
use super::settings::{LdapMethodType, LdapSettings};
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use crate::connections::address::Address;
use crate::connections::pool::{ConnectionPool, Connector, QueryError};
use crate::lookups::account::bad_response;
use crate::lookups::remote::{LookupResult, RemoteProvider, note_found};
use crate::lookups::spelling::{NAMES, other_spellings};
use crate::lookups::template::{Placeholder, Template, distinct};
use crate::passwords::check::HashSettings;
use crate::resilience::Lookup;
use crate::settings::placeholders::{constant_warning, foreign_warning};

/// Results of a bind that concern the account, besides `invalidCredentials`: 389 DS, FreeIPA and eDirectory answer `constraintViolation`
/// and `unwillingToPerform` for locked accounts; others `inappropriateAuthentication` or `insufficientAccessRights`.
const ACCOUNT_REFUSED: [u32; 4] = [
    19, // constraintViolation
    53, // unwillingToPerform
    48, // inappropriateAuthentication
    50, // insufficientAccessRights
];

/// POSIX groups name their members by this attribute.
const UID: &str = "uid";
const LDAP_PORT: u16 = 389;
const LDAPS_PORT: u16 = 636;

impl BackendSettings for LdapSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let hashes = match self.method.r#type {
            LdapMethodType::Hash => Some(HashSettings {
                allow_legacy_hashes: self.allow_legacy_hashes.unwrap_or(true),
                ..HashSettings::default()
            }),
            LdapMethodType::Bind => None,
        };
        let remote = self.remote.clone();
        let timeout = self.query_timeout;
        let lookup = LdapLookup::new(*self, context)?;
        RemoteProvider::open(key, lookup, &remote, timeout, hashes, context)
    }

    fn since(&self) -> Option<VersionedSetting> {
        (!self.groups_base_dn.is_empty()).then_some(VersionedSetting {
            name: "groups_base_dn",
            feature: Feature::IdentityClaims,
        })
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.ssl.warnings("ssl", self.ssl.enable || self.starttls);
        let inputs = distinct(self.query.base.placeholders().chain(self.query.filter.placeholders()));
        let foreign = foreign_warning("base_dn", &self.base_dn).or_else(|| foreign_warning("filter", &self.filter));
        warnings.extend(foreign.or_else(|| constant_warning("filter", &inputs)));
        if let Some(used) = NAMES.into_iter().find(|name| inputs.contains(name))
            && self.name_matching.is_none()
            && !self
                .name_attributes
                .iter()
                .any(|attribute| attribute.placeholder == used)
        {
            warnings.push(format!(
                "`filter` compares no whole attribute with `${{{}}}`, so a user can log in under several names and gets the topics \
                 of each. Write it like `(uid=${{username}})`, or set `name_matching` to `any` to confirm it",
                used.name()
            ));
        }
        warnings
    }
}

pub(super) struct LdapLookup {
    pub(super) settings: LdapSettings,
    /// Whether a client has been found.
    pub(super) has_found: AtomicBool,
    searches: ConnectionPool<SearchConnector>,
    binds: ConnectionPool<LdapServer>,
    clock: Arc<dyn Clock>,
}

impl LdapLookup {
    /// Does not connect yet, but reads the password and certificates: must not be called on async threads.
    pub(super) fn new(settings: LdapSettings, context: &Context) -> Result<Self, ProviderError> {
        let server = server(&settings, context).map_err(|why| unavailable(format!("cannot set up TLS: {why}")))?;
        let password = if settings.username.is_empty() {
            Secret::new("")
        } else {
            settings.password.resolve(&context.secrets_dir).map_err(unavailable)?
        };
        let searches = SearchConnector {
            server: server.clone(),
            username: settings.username.clone(),
            password,
            attributes: attributes(&settings),
        };
        Ok(Self {
            searches: ConnectionPool::new(searches, &settings.remote, settings.query_timeout),
            binds: ConnectionPool::new(server, &settings.remote, settings.query_timeout),
            settings,
            has_found: AtomicBool::new(false),
            clock: Arc::clone(&context.clock),
        })
    }

    pub(super) async fn search(&self, query: LdapQuery) -> Result<SearchResult, ProviderError> {
        self.searches.run(&query).await
    }

    /// The password policy of an entry: its own, or the only one of its domain, because servers do not say which is the default.
    async fn policy_of(&self, entry: &LdapEntry) -> Option<LdapEntry> {
        let query = match entry.first_text(POLICY) {
            Some(dn) => LdapQuery::entry(dn),
            None => LdapQuery::new(&domain_of(&entry.dn), "(objectClass=pwdPolicy)"),
        };
        self.search(query?).await.ok()?.single().ok()?
    }

    /// Gives an entry without `memberOf` the groups that name it, as the directory would with that attribute.
    async fn add_searched_groups(&self, entry: &mut LdapEntry, credentials: &Credentials) -> Result<(), ProviderError> {
        let base = &self.settings.groups_base_dn;
        let attribute = self.settings.groups_attribute();
        if !self.settings.searches_groups() || !entry.texts(attribute)?.is_empty() {
            return Ok(());
        }
        let uid = match entry.texts(UID)?.as_slice() {
            [uid] => Some(*uid),
            _ => None,
        };
        let query =
            LdapQuery::groups_of(base, &entry.dn, uid).ok_or_else(|| bad_response("the entry has no usable DN"))?;
        let groups = self.search(query).await?.groups()?;
        let found = groups.len();
        credentials
            .trace
            .note(|| format!("the entry has no `memberOf`; groups that a search below `{base}` has found: {found}"));
        entry
            .attributes
            .retain(|other| !other.name.eq_ignore_ascii_case(attribute));
        entry.attributes.push(LdapAttribute {
            name: attribute.to_owned(),
            values: groups.into_iter().map(String::into_bytes).collect(),
        });
        Ok(())
    }

    /// Notes the stored spelling in the identity. Returns a refusal if the settings do not accept that of the client.
    fn check_spelling(
        &self,
        entry: &LdapEntry,
        credentials: &Credentials,
        identity: &mut ClientIdentity,
    ) -> Option<Rejection> {
        let attributes = self.settings.name_attributes.iter();
        let names: Vec<_> = attributes
            .flat_map(|name| name.stored_names(entry, credentials))
            .collect();
        if names.is_empty() && !self.settings.name_attributes.is_empty() {
            let note = "the spelling of the name is not checked, because the entry does not show it";
            credentials.trace.note(|| note.to_owned());
        }
        identity.stored_spellings = other_spellings(&names, credentials);
        self.settings
            .name_matching
            .unwrap_or_default()
            .refusal(&names, credentials)
    }

    /// Binds as the client. A result about the account is a denial; all others are errors.
    async fn bind(&self, mut entry: LdapEntry, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let password = Zeroizing::new(self.settings.method.bind_template.render(credentials));
        if password.is_empty() {
            let denied = Rejection::new(Reason::BadUsernameOrPassword, "the password is empty");
            return Ok(LookupResult::Decided(Verdict::Deny(denied)));
        }
        if entry.dn.is_empty() {
            return Err(bad_response("the entry has no DN to bind as"));
        }

        let is_disabled = entry.is_disabled()?;
        let dn = entry.dn.clone();
        let bound = self.binds.run(&BindRequest { dn, password }).await;
        let verdict = match bound {
            Ok(result) if result.rc == INVALID_CREDENTIALS => Verdict::deny(Reason::BadUsernameOrPassword),
            Ok(result) if result.rc != SUCCESS => {
                let why = format!("the LDAP server refuses the account: {}", describe(&result));
                Verdict::Deny(Rejection::new(Reason::BadUsernameOrPassword, why))
            }
            Ok(_) if is_disabled => Verdict::deny(Reason::UserDisabled),
            Ok(_) => {
                self.add_searched_groups(&mut entry, credentials).await?;
                let mut identity = entry.identity(&self.settings, self.clock.now())?;
                match self.check_spelling(&entry, credentials, &mut identity) {
                    Some(refusal) => Verdict::Deny(refusal),
                    None => Verdict::Allow(Box::new(identity)),
                }
            }
            // An error would pass the disabled user to the next authenticator.
            Err(_) if is_disabled => {
                Verdict::Deny(Rejection::new(Reason::BadUsernameOrPassword, "the user is disabled"))
            }
            Err(error) => return Err(error),
        };
        Ok(LookupResult::Decided(verdict))
    }
}

impl Lookup for LdapLookup {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        let LdapSettings { query, method, .. } = &self.settings;
        let templates = [&query.base, &query.filter, &method.bind_template];
        distinct(templates.into_iter().flat_map(Template::placeholders))
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let Some(query) = self.settings.query.render(credentials) else {
            return Ok(LookupResult::impossible(credentials));
        };
        let found = self.search(query).await?;
        // The attribute in `base_dn` cannot have the client's value. The probe reports a base that no value makes valid.
        if found.result.rc == INVALID_DN_SYNTAX && self.settings.query.base.placeholders().next().is_some() {
            return Ok(LookupResult::impossible(credentials));
        }
        let note = if found.has_references {
            "no matching entry; the server refers to others, which are not asked"
        } else {
            "no matching entry"
        };
        let Some(mut entry) = found.single()? else {
            credentials.trace.note(|| note.to_owned());
            return Ok(LookupResult::Unknown);
        };

        self.has_found.store(true, Ordering::Relaxed);
        let names = entry.attributes.iter().map(|attribute| attribute.name.as_str());
        note_found("an entry", names, &credentials.trace);
        match self.settings.method.r#type {
            LdapMethodType::Hash => {
                let policy = if entry.has_lockout() {
                    self.policy_of(&entry).await
                } else {
                    None
                };
                let mut account = entry.account(&self.settings, policy.as_ref(), self.clock.now())?;
                // A search that fails must not turn the denial of a locked entry into an error.
                if account.refusal.is_none() && self.settings.searches_groups() {
                    self.add_searched_groups(&mut entry, credentials).await?;
                    account.identity = entry.identity(&self.settings, self.clock.now())?;
                }
                account.refusal = account
                    .refusal
                    .or_else(|| self.check_spelling(&entry, credentials, &mut account.identity));
                Ok(LookupResult::Account(Box::new(account)))
            }
            LdapMethodType::Bind => self.bind(entry, credentials).await,
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.check_base().await?;
        self.check_passwords().await
    }
}

/// The `dc` parts of a distinguished name.
fn domain_of(dn: &str) -> String {
    let parts = name_parts(dn).filter(|[name, _]| name.eq_ignore_ascii_case("dc"));
    let parts: Vec<_> = parts.map(|part| part.join("=")).collect();
    parts.join(",")
}

fn server(settings: &LdapSettings, context: &Context) -> Result<LdapServer, String> {
    let LdapSettings { ssl, starttls, .. } = settings;
    let Address { host, port } = settings.server.0.clone();
    let default_port = if ssl.enable { LDAPS_PORT } else { LDAP_PORT };
    let tls = if ssl.enable || *starttls {
        Some(ssl.client(&context.secrets_dir)?)
    } else {
        None
    };
    Ok(LdapServer {
        address: Address {
            host,
            port: if port == 0 { default_port } else { port },
        },
        tls,
        starttls: *starttls,
    })
}

/// Names of all attributes to read.
fn attributes(settings: &LdapSettings) -> Vec<String> {
    let method = &settings.method;
    let names = [
        IS_ENABLED,
        method.password_attribute.as_deref().unwrap_or_default(),
        &method.is_superuser_attribute,
        &method.clientid_override_attribute,
        &settings.publish_attribute,
        &settings.subscribe_attribute,
        &settings.all_attribute,
        &settings.acl_rule_attribute,
        &settings.acl_ttl_attribute,
        settings.groups_attribute(),
    ];
    let names = names.into_iter().filter(|name| !name.is_empty());
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    names.extend(settings.name_attributes.iter().map(|name| name.attribute.clone()));
    if settings.searches_groups() && !names.iter().any(|name| name.eq_ignore_ascii_case(UID)) {
        names.push(UID.to_owned());
    }
    if method.r#type == LdapMethodType::Hash {
        names.extend(locks::attributes().chain([LOCKOUT_DURATION]).map(str::to_owned));
    }
    names
}

/// Opens connections that stay bound as the user who searches. Without a user, they stay anonymous.
struct SearchConnector {
    server: LdapServer,
    username: String,
    password: Secret,
    attributes: Vec<String>,
}

impl Connector for SearchConnector {
    type Connection = LdapConnection;
    type Query = LdapQuery;
    type Output = SearchResult;

    async fn connect(&self) -> Result<LdapConnection, String> {
        if self.username.is_empty() {
            return LdapConnection::open(&self.server).await;
        }
        if self.password.expose().is_empty() {
            return Err("`password` is empty, so the LDAP server would not authenticate the user".to_owned());
        }
        let mut connection = LdapConnection::open(&self.server).await?;
        let result = connection.bind(&self.username, self.password.expose()).await;
        let result = result.map_err(|error| ProviderError::from(error).detail)?;
        if result.rc != SUCCESS {
            return Err(format!(
                "the LDAP server refuses `username` and `password`: {}",
                describe(&result)
            ));
        }
        Ok(connection)
    }

    async fn run(&self, connection: &mut LdapConnection, query: &LdapQuery) -> Result<SearchResult, QueryError> {
        connection.search(query, &self.attributes).await
    }

    fn is_usable(connection: &LdapConnection) -> bool {
        connection.is_idle()
    }
}

pub(super) struct BindRequest {
    dn: String,
    password: Zeroizing<Vec<u8>>,
}

/// Binds clients. These connections do not search, so it does not matter who is bound.
impl Connector for LdapServer {
    type Connection = LdapConnection;
    type Query = BindRequest;
    /// A success, or a refusal of the account.
    type Output = LdapResult;

    async fn connect(&self) -> Result<LdapConnection, String> {
        LdapConnection::open(self).await
    }

    async fn run(&self, connection: &mut LdapConnection, request: &BindRequest) -> Result<LdapResult, QueryError> {
        let result = connection.bind(&request.dn, &request.password).await?;
        match result.rc {
            SUCCESS | INVALID_CREDENTIALS => Ok(result),
            code if ACCOUNT_REFUSED.contains(&code) => Ok(result),
            _ => Err(refused(&result)),
        }
    }

    fn is_usable(connection: &LdapConnection) -> bool {
        connection.is_idle()
    }
}
