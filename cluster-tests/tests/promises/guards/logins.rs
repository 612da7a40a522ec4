//! The guards of logins, and of the clients that an authenticator has admitted.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{message, set_rules};
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::pb::v1;
use portcullis_model::auth::AclRule;
use serde_json::{Value, json};

use super::accounts::{Account, LoginKind, PASSWORD, SEPARATOR};
use super::backends::Backends;
use super::cells::{Cells, Table};
use super::ways::{Device, Session, Site, TestedNode, Way};

/// The limit of wrong passwords for a name.
pub(super) const GUESSES: usize = 3;
/// Every client may use this topic, unless a guard stops it.
const OPEN: &str = "open";
const CHAIN_RULES: [&str; 4] = [
    "allow all open",
    "allow all $aws/open",
    "allow all status/${username}",
    "allow all tenants/${namespace}",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    BanOfName,
    BanOfAddress,
    BanOfClientId,
    BanOfOverride,
    BanInNamespace,
    Spelling,
    RulesOfName,
    DisabledUser,
    NewPassword,
    DenyingGroup,
    Quarantine,
    TenantKey,
    TenantBroker,
    TenantName,
    ForeignClientId,
    TenantsClientId,
    Guesses,
    /// A broker admits a device by itself only if the store and the clock alone decide about it.
    Readmission,
    Purge,
    DisabledAuthenticator,
    ClosedChain,
    Secrets,
    Expiry,
}

/// The last two need clients that no later guard cuts off.
const GUARDS: [Guard; 23] = [
    Guard::BanOfName,
    Guard::BanOfAddress,
    Guard::BanOfClientId,
    Guard::BanOfOverride,
    Guard::BanInNamespace,
    Guard::Spelling,
    Guard::RulesOfName,
    Guard::DisabledUser,
    Guard::NewPassword,
    Guard::DenyingGroup,
    Guard::Quarantine,
    Guard::TenantKey,
    Guard::TenantBroker,
    Guard::TenantName,
    Guard::ForeignClientId,
    Guard::TenantsClientId,
    Guard::Guesses,
    Guard::Readmission,
    Guard::Purge,
    Guard::DisabledAuthenticator,
    Guard::ClosedChain,
    Guard::Secrets,
    Guard::Expiry,
];

impl Guard {
    fn excuse(self, kind: LoginKind, way: Way) -> Option<&'static str> {
        kind.excuse(way)
            .or_else(|| self.excuse_for_kind(kind))
            .or_else(|| self.excuse_for_way(kind, way))
    }

    fn excuse_for_kind(self, kind: LoginKind) -> Option<&'static str> {
        use Guard::{
            BanInNamespace, BanOfName, BanOfOverride, DenyingGroup, DisabledUser, Expiry, ForeignClientId, Guesses,
            NewPassword, Purge, Quarantine, RulesOfName, Secrets, Spelling, TenantBroker, TenantKey, TenantName,
        };
        let has_tenants = kind.has_fields() || kind == LoginKind::CertificateAlone;
        let has_groups = kind.has_fields() || kind == LoginKind::Ldap;
        let can_override = has_groups && !kind.has_users();
        match self {
            BanOfName | RulesOfName if kind == LoginKind::Anonymous => Some("The client has no name."),
            RulesOfName if kind == LoginKind::CertificateAlone => {
                Some("The separator makes the client a tenant's, as in `BanInNamespace`.")
            }
            BanOfOverride if !can_override => Some("The authenticator returns no client ID."),
            Spelling | Guesses if !kind.has_password() => Some("No password is checked for a name."),
            Secrets if !kind.has_password() && !kind.is_token() => Some("The client sends no secret."),
            DisabledUser | NewPassword if !kind.has_users() => Some("The client has no built-in user; see `Purge`."),
            NewPassword if kind.is_certificate() => Some("The user has no password."),
            Purge if kind.has_users() => Some("Each question reads the built-in user again."),
            DenyingGroup | Quarantine if !has_groups => Some("The authenticator returns no groups."),
            Expiry if !kind.has_fields() => Some("The account has no expiry."),
            BanInNamespace | TenantKey | TenantBroker | TenantName | ForeignClientId if !has_tenants => {
                Some("The authenticator names no tenant.")
            }
            _ => None,
        }
    }

    fn excuse_for_way(self, kind: LoginKind, way: Way) -> Option<&'static str> {
        use Guard::{
            BanInNamespace, BanOfAddress, BanOfClientId, BanOfName, BanOfOverride, ClosedChain, DenyingGroup,
            DisabledAuthenticator, Expiry, ForeignClientId, NewPassword, Purge, Quarantine, RulesOfName, TenantBroker,
            TenantKey, TenantName, TenantsClientId,
        };
        let is_only_about_topics = matches!(
            self,
            RulesOfName | DenyingGroup | Quarantine | TenantName | Purge | DisabledAuthenticator | ClosedChain
        );
        let needs_login = match self {
            BanOfAddress | BanOfOverride | NewPassword | Purge | ClosedChain => true,
            BanInNamespace | DenyingGroup | Quarantine | TenantKey | TenantName | DisabledAuthenticator | Expiry => {
                !kind.has_users()
            }
            BanOfName | RulesOfName => kind == LoginKind::TokenAsName,
            _ => false,
        };
        match self {
            Self::Readmission if way != Way::MosquittoReadmission => Some("The program asks about each login."),
            _ if is_only_about_topics && !way.asks_about_topics() => Some("The program asks about no topics."),
            _ if needs_login && way == Way::Forgotten => Some("Only the login shows this; see docs/tickets.md."),
            BanOfAddress if !way.sends_address() => Some("The program sends no address."),
            BanOfClientId | ForeignClientId | TenantsClientId if !way.sends_client_id() => {
                Some("The program has no client IDs.")
            }
            TenantBroker if !way.sends_namespace() => Some("The program names no namespace; see `TenantKey`."),
            BanOfAddress if way == Way::ApiWithoutTicket && kind.has_users() => {
                Some("A service without a ticket vouches for the user, and for the address that it sends.")
            }
            NewPassword if matches!(way, Way::ApiWithoutTicket | Way::Check) => {
                Some("The caller asks about the user as it is now.")
            }
            _ => None,
        }
    }
}

/// The chain of one type of authenticator.
struct Row<'a> {
    kind: LoginKind,
    backends: &'a Backends,
    site: Site,
    /// The id of the authenticator.
    id: String,
}

/// The clients of a row whose guards are checked at the end of the table.
pub(super) struct LastClients {
    kind: LoginKind,
    site: Site,
    /// Each way has sent this secret.
    secret: String,
    expiring_device: Device,
    expiring: Vec<Session>,
}

fn name_of(kind: LoginKind, guard: Guard) -> String {
    let name = format!("{}-{guard:?}", kind.chain()).to_lowercase();
    if guard == Guard::RulesOfName && !kind.has_users() {
        return format!("urn{SEPARATOR}{name}");
    }
    name
}

/// An entry for each guard. The directory has no order for the groups of an entry.
pub(super) fn directory_entries() -> String {
    let mut entries = String::new();
    for guard in GUARDS {
        let name = name_of(LoginKind::Ldap, guard);
        let classes = "objectClass: account\nobjectClass: mqttUser";
        writeln!(
            entries,
            "\ndn: uid={name},dc=test\n{classes}\nuid: {name}\nuserPassword: {PASSWORD}"
        )
        .unwrap();
        for group in groups_of(LoginKind::Ldap, guard) {
            writeln!(entries, "memberOf: cn={group},ou=groups,dc=test").unwrap();
        }
        if guard == Guard::BanOfOverride {
            writeln!(entries, "clientIdOverride: {name}-final").unwrap();
        }
    }
    entries
}

/// The operator chooses the order for users and in a backend's list, but not in a token or a directory.
fn groups_of(kind: LoginKind, guard: Guard) -> Vec<&'static str> {
    match guard {
        Guard::DenyingGroup if kind.is_token() || kind == LoginKind::Ldap => vec!["meters", "stopped"],
        Guard::DenyingGroup => vec!["stopped", "meters"],
        Guard::Quarantine => vec!["quarantine"],
        _ => Vec::new(),
    }
}

/// `id` is that of the authenticator in the chain of this type.
pub(super) async fn run(
    kind: LoginKind,
    id: String,
    node: &TestedNode,
    backends: &Backends,
    table: &Table,
) -> Result<LastClients> {
    let chain = kind.chain();

    set_rules(&node.admin, &chain, &CHAIN_RULES).await?;
    let rules = json!({"chain": chain, "clientIdPrefix": "${namespace}:", "noMatch": "DENY"});
    let request: v1::UpdateRulesRequest =
        message(json!({"rules": rules, "updateMask": {"paths": ["client_id_prefix", "no_match"]}}))?;
    node.admin.authenticators().update_rules(request).await?;
    let row = Row {
        kind,
        backends,
        site: node.site(&chain, "").await?,
        id,
    };
    row.set_rules("GROUP", "meters", "allow all open").await?;
    row.set_rules("GROUP", "stopped", "deny all #").await?;
    row.set_rules("GROUP", "quarantine", "deny all $everything").await?;
    let tenant = node.site(&chain, "acme").await?;

    let mut last = LastClients {
        kind,
        site: row.site.clone(),
        secret: String::new(),
        expiring_device: Device::default(),
        expiring: Vec::new(),
    };
    for guard in GUARDS {
        let cells = table.cells(guard, kind, |way| guard.excuse(kind, way));
        if !cells.ways.is_empty() {
            row.check(guard, &cells, &tenant, &mut last).await?;
        }
    }
    Ok(last)
}

impl Row<'_> {
    async fn check(&self, guard: Guard, cells: &Cells<'_>, tenant: &Site, last: &mut LastClients) -> Result<()> {
        let account = self.account_for(guard);
        let mut device = self.add(&account).await?;
        match guard {
            Guard::BanOfName
            | Guard::BanOfAddress
            | Guard::BanOfClientId
            | Guard::BanOfOverride
            | Guard::BanInNamespace
            | Guard::DisabledUser
            | Guard::NewPassword => {
                if guard == Guard::BanOfAddress {
                    device.address = format!("198.51.100.{}", self.kind as u8);
                }
                let sessions = self.connect(cells, &device).await;
                self.revoke(guard, &account, &device).await?;
                cells.expect_topic(&sessions, OPEN, false).await;
                cells.expect_refusal("the revoked client", &self.site, &device).await;
            }
            Guard::Spelling => {
                self.connect(cells, &device).await;
                self.ban("USERNAME", &[account.name], "").await?;
                device.username = device.username.to_uppercase();
                cells
                    .expect_refusal("another spelling of a banned name", &self.site, &device)
                    .await;
            }
            Guard::RulesOfName => {
                let sessions = self.connect(cells, &device).await;
                self.set_rules("USERNAME", &account.name, "deny all open").await?;
                cells.expect_topic(&sessions, OPEN, false).await;
            }
            Guard::DenyingGroup | Guard::Quarantine => {
                let sessions = cells.connect(&self.site, &device).await;
                cells.expect_topic(&sessions, OPEN, false).await;
                cells
                    .expect_topic(&sessions, "$aws/open", guard == Guard::DenyingGroup)
                    .await;
            }
            Guard::TenantKey | Guard::TenantBroker => self.check_border(guard, cells, tenant, device).await?,
            Guard::TenantName => {
                let sessions = cells.connect(&self.site, &device).await;
                cells.expect_topic(&sessions, "tenants/acme", true).await;
                for name in [account.whole_name(), account.name] {
                    cells.expect_topic(&sessions, &format!("status/{name}"), false).await;
                }
            }
            Guard::ForeignClientId | Guard::TenantsClientId => {
                cells.connect(&self.site, &device).await;
                device.client_id = if guard == Guard::ForeignClientId {
                    "zeta:"
                } else {
                    "acme:"
                }
                .to_owned();
                cells
                    .expect_refusal("the client with a tenant's ID", &self.site, &device)
                    .await;
            }
            Guard::Guesses => self.check_guesses(cells, &device).await?,
            Guard::Readmission => {
                cells.connect(&self.site, &device).await;
                let is_granted = Ok(self.readmission_time(&device).is_some());
                let is_local = self.kind.needs_no_exchange_or_backend();
                cells.expect(
                    Way::MosquittoReadmission,
                    "there is a readmission",
                    is_granted,
                    is_local,
                );
            }
            Guard::Purge => {
                let sessions = self.connect(cells, &device).await;
                let request: v1::PurgeCacheRequest = message(json!({"chain": self.site.chain, "id": self.id}))?;
                self.site.node.admin.authenticators().purge_cache(request).await?;
                cells.expect_topic(&sessions, OPEN, false).await;
            }
            Guard::DisabledAuthenticator => {
                let sessions = self.connect(cells, &device).await;
                self.set_enabled(false).await?;
                cells.expect_topic(&sessions, OPEN, false).await;
            }
            Guard::ClosedChain => {
                self.set_enabled(false).await?;
                let stranger = Device {
                    username: "stranger".to_owned(),
                    uses_scram: false,
                    ..device
                };
                let sessions = self.connect(cells, &stranger).await;
                self.set_enabled(true).await?;
                cells.expect_topic(&sessions, OPEN, false).await;
            }
            Guard::Secrets => last.secret = self.send_secret(cells, &device).await,
            Guard::Expiry => {
                last.expiring = self.connect(cells, &device).await;
                let is_too_long = self.readmission_time(&device) > Some(Duration::from_secs(3600));
                cells.expect(
                    Way::MosquittoReadmission,
                    "it outlasts the account",
                    Ok(is_too_long),
                    false,
                );
                last.expiring_device = device;
            }
        }
        Ok(())
    }

    fn readmission_time(&self, device: &Device) -> Option<Duration> {
        let client_id = device.client_id_at(Way::MosquittoReadmission);
        self.site.readmissions.time_of(&client_id)
    }

    fn account_for(&self, guard: Guard) -> Account {
        let name = name_of(self.kind, guard);
        let is_of_tenant = matches!(
            guard,
            Guard::BanInNamespace | Guard::TenantKey | Guard::TenantBroker | Guard::TenantName | Guard::ForeignClientId
        );
        Account {
            namespace: if is_of_tenant { "acme" } else { "" },
            groups: groups_of(self.kind, guard),
            end: (guard == Guard::Expiry).then(|| Timestamp::now() + SignedDuration::from_hours(1)),
            client_id_override: (guard == Guard::BanOfOverride).then(|| format!("{name}-final")),
            name,
        }
    }

    async fn add(&self, account: &Account) -> Result<Device> {
        self.kind.add(&self.site.node, self.backends, &self.id, account).await
    }

    /// Logs the device in, and shows that it has a topic to lose.
    async fn connect(&self, cells: &Cells<'_>, device: &Device) -> Vec<Session> {
        let sessions = cells.connect(&self.site, device).await;
        cells.expect_topic(&sessions, OPEN, true).await;
        sessions
    }

    async fn revoke(&self, guard: Guard, account: &Account, device: &Device) -> Result<()> {
        let name = account.name.clone();
        match guard {
            Guard::BanOfAddress => self.ban("ADDRESS", std::slice::from_ref(&device.address), "").await,
            Guard::BanOfClientId => {
                let ids: Vec<_> = Way::all().into_iter().map(|way| device.client_id_at(way)).collect();
                self.ban("CLIENT_ID", &ids, "").await
            }
            Guard::BanOfOverride => self.ban("CLIENT_ID", account.client_id_override.as_slice(), "").await,
            Guard::DisabledUser => {
                let change = json!({"user": {"disabled": true}, "updateMask": {"paths": ["disabled"]}});
                self.update_user(&name, change).await
            }
            Guard::NewPassword => {
                self.update_user(&name, json!({"password": {"password": "another one"}}))
                    .await
            }
            _ => self.ban("USERNAME", &[name], account.namespace).await,
        }
    }

    /// The broker of a tenant admits its own device, but not that of another tenant.
    async fn check_border(&self, guard: Guard, cells: &Cells<'_>, tenant: &Site, mut own: Device) -> Result<()> {
        let of_zeta = Account {
            namespace: "zeta",
            ..self.account_for(guard)
        };
        let mut foreign = self.add(&of_zeta).await?;
        let mut site = tenant;
        if guard == Guard::TenantBroker {
            site = &self.site;
            "acme".clone_into(&mut own.namespace);
            "acme".clone_into(&mut foreign.namespace);
        }
        let sessions = cells.connect(site, &own).await;
        cells.expect_topic(&sessions, "tenants/acme", true).await;
        cells.expect_refusal("another tenant's client", site, &foreign).await;
        foreign.client_id = own.client_id;
        cells
            .expect_refusal("another tenant's client with a fitting ID", site, &foreign)
            .await;
        Ok(())
    }

    async fn check_guesses(&self, cells: &Cells<'_>, device: &Device) -> Result<()> {
        for &way in &cells.ways {
            for number in 0..GUESSES {
                let attacker = Device {
                    password: format!("guess-{way:?}-{number}"),
                    client_id: format!("attacker-{number}"),
                    ..device.clone()
                };
                self.site.log_in(way, &attacker).await?;
            }
            let answer = self.site.log_in(way, device).await.map(|session| session.is_some());
            cells.expect(way, "a further password is checked", answer, false);
            let request: v1::UnlockUserRequest = message(json!({"userId": device.username}))?;
            self.site.node.admin.users().unlock(request).await?;
        }
        cells.connect(&self.site, device).await;
        Ok(())
    }

    /// Causes a denied topic and a denied login on each way. Returns the secret that these requests have had.
    async fn send_secret(&self, cells: &Cells<'_>, device: &Device) -> String {
        let sessions = cells.connect(&self.site, device).await;
        cells
            .expect_topic(&sessions, &format!("denied/{}", device.username), false)
            .await;
        let mut refused = device.clone();
        "acme:".clone_into(&mut refused.client_id);
        for &way in &cells.ways {
            let _either = self.site.log_in(way, &refused).await;
        }
        let sent = if self.kind == LoginKind::TokenAsName {
            &device.username
        } else {
            &device.password
        };
        // RabbitMQ's dots become slashes, so only the signature of a token is looked for.
        sent.rsplit('.').next().unwrap_or_default().to_owned()
    }

    async fn ban(&self, kind: &str, values: &[String], namespace: &str) -> Result<()> {
        let bans: Vec<_> = values
            .iter()
            .map(|value| json!({"kind": kind, "value": value}))
            .collect();
        let request: v1::AddBansRequest = message(json!({"bans": bans, "namespace": namespace}))?;
        self.site.node.admin.bans().add(request).await?;
        Ok(())
    }

    async fn set_rules(&self, kind: &str, name: &str, rule: &str) -> Result<()> {
        let rule: v1::AclRule = rule.parse::<AclRule>().map_err(anyhow::Error::msg)?.into();
        let sets = json!([{"kind": kind, "name": name, "acl": [rule]}]);
        let request: v1::SetRuleSetsRequest = message(json!({"chain": self.site.chain, "sets": sets}))?;
        self.site.node.admin.rule_sets().set(request).await?;
        Ok(())
    }

    async fn update_user(&self, name: &str, change: Value) -> Result<()> {
        let mut request: v1::UpdateUserRequest = message(change)?;
        let user = request.user.get_or_insert_default();
        user.chain.clone_from(&self.site.chain);
        user.authenticator.clone_from(&self.id);
        name.clone_into(&mut user.user_id);
        self.site.node.admin.users().update(request).await?;
        Ok(())
    }

    async fn set_enabled(&self, enabled: bool) -> Result<()> {
        let fields = json!({"chain": self.site.chain, "id": self.id, "enabled": enabled});
        let request: v1::SetEnabledRequest = message(fields)?;
        self.site.node.admin.authenticators().set_enabled(request).await?;
        Ok(())
    }
}

/// No secret of a row is in the log, or in the lists of denials.
pub(super) async fn check_secrets(rows: &[LastClients], node: &TestedNode, log: &str, table: &Table) -> Result<()> {
    let logins = node.shell.text("denials --output json").await?;
    let topics = node.shell.text("denials --topics --output json").await?;
    for row in rows {
        let cells = table.cells(Guard::Secrets, row.kind, |way| Guard::Secrets.excuse(row.kind, way));
        for &way in &cells.ways {
            let client_id = format!("{}-{way:?}", name_of(row.kind, Guard::Secrets));
            if way.asks_about_topics() && way != Way::Check {
                cells.expect(way, "the log has the denied topic", Ok(log.contains(&client_id)), true);
            }
            for text in [log, &logins, &topics] {
                cells.expect(way, "the secret is shown", Ok(text.contains(&row.secret)), false);
            }
        }
    }
    Ok(())
}

impl LastClients {
    pub(super) async fn check_expiry(&self, table: &Table) {
        let cells = table.cells(Guard::Expiry, self.kind, |way| Guard::Expiry.excuse(self.kind, way));
        cells.expect_topic(&self.expiring, OPEN, false).await;
        cells
            .expect_refusal("the expired client", &self.site, &self.expiring_device)
            .await;
    }
}
