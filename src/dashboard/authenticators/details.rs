//! Common parts of the pages of one authenticator.

use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, ProviderStatus, TrustedAuthority, UserOwner};
use portcullis_server::admin::{AdminError, ClusterView, op};
use portcullis_server::words;

use super::as_source::source_kind;
use super::backend_status::AuthenticatorDetails;
use super::switches::switch;
use crate::app_state::AppState;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, format, link_unless, menu, table, with_code};
use crate::urls;
use crate::web::live::{Gone, LiveParts};
use crate::web::request::Session;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tab {
    Overview,
    Users,
    Settings,
    Changes,
}

/// Each tab with the end of its path and its label.
const TABS: [(Tab, &str, &str); 4] = [
    (Tab::Overview, "", "Overview"),
    (Tab::Users, "/users", "Users"),
    (Tab::Settings, "/settings", "Settings"),
    (Tab::Changes, "/changes", "Changes"),
];

fn load(admin: &ClusterView, key: &AuthenticatorKey) -> Result<AuthenticatorDetails, AdminError> {
    Ok(AuthenticatorDetails {
        view: admin.authenticator(key)?,
        status: admin.authenticator_status(key)?,
    })
}

fn authority_table(authorities: &[TrustedAuthority]) -> Markup {
    let rows = html! {
        @for authority in authorities {
            tr {
                th scope="row" { (authority.subject) }
                td { @if let Some(end) = authority.expires_at { (format::date_time(end)) } @else { "Never" } }
                td { code title=(authority.sha256) { (format!("{:.16}…", authority.sha256)) } }
            }
        }
    };
    table("Trusted CAs", &["Trusted CA", "Expires", "SHA-256"], &rows)
}

impl Session {
    /// Loads an authenticator, without the data that the operator's role must not see.
    pub(crate) fn authenticator(&self, key: &AuthenticatorKey) -> Result<AuthenticatorDetails, AdminError> {
        load(self.admin(), key)
    }

    /// Loads the authenticator of these users.
    pub(crate) fn database(&self, owner: &UserOwner) -> Result<AuthenticatorDetails, AdminError> {
        self.authenticator(&owner.authenticator())
    }
}

pub(crate) fn live(app: &AppState, topic: &str) -> Result<LiveParts, Gone> {
    let authenticator = AuthenticatorDetails::from_topic(app, topic)?;
    Ok(LiveParts {
        fragments: authenticator.head_parts(app).into(),
        state_hash: authenticator.view.record.revision,
    })
}

impl AuthenticatorDetails {
    /// The argument of the topic for live updates. The slash is unambiguous, because names contain none.
    pub(crate) fn topic(&self) -> String {
        format!("{}/{}", self.key().chain, self.key().id)
    }

    /// The live parts under the title: the status, and why it fails or else what it is.
    pub(crate) fn head_parts(&self, app: &AppState) -> [Markup; 2] {
        let about = match self.problem() {
            Some(problem) => html! { span.problem id="about" { (with_code(&problem)) } },
            None => html! { span id="about" { (self.summary(&app.admin)) } },
        };
        [self.status_popover(app.clock.now()), about]
    }

    pub(crate) fn from_topic(app: &AppState, topic: &str) -> Result<Self, Gone> {
        let (chain, id) = topic.split_once('/').unwrap_or_default();
        let key = AuthenticatorKey {
            chain: chain.to_owned(),
            id: id.to_owned(),
        };
        load(&app.admin, &key).map_err(|_| Gone {
            message: "This authenticator has been deleted.",
        })
    }

    pub(crate) fn tabs(&self, current: Tab) -> Markup {
        html! {
            nav.tabs aria-label="Authenticator" {
                @for (tab, page, name) in TABS.into_iter().filter(|(tab, ..)| *tab != Tab::Users || self.view.keeps_users) {
                    a href=(urls::authenticator(self.key(), page)) aria-current=[(tab == current).then_some("page")] { (name) }
                }
            }
        }
    }

    /// A page about the users of `owner`. It has no switch and no status, which would look like those of the user.
    pub(crate) fn user_page<'a>(
        &self,
        session: &Session,
        owner: &UserOwner,
        title: &'a str,
        body: &Markup,
    ) -> DashboardPage<'a> {
        let mut breadcrumbs = Vec::new();
        if session.may(op::GetAuthenticator) {
            breadcrumbs.push((urls::authenticator(self.key(), ""), self.name().to_owned()));
        }
        let list = match owner.namespace() {
            "" => "Users".to_owned(),
            namespace => format!("Users of {namespace}"),
        };
        breadcrumbs.push((urls::of_owner(owner, "/users"), list));

        DashboardPage::new(Section::Users, title, body.clone())
            .live(format!("status:{}", self.topic()), self.view.record.revision)
            .breadcrumbs(breadcrumbs)
    }

    /// The owner of its users that have no namespace.
    pub(crate) fn owner(&self) -> UserOwner {
        self.key().clone().into()
    }

    /// A problem that a node reports while logins still work, such as the near end of a CA.
    fn node_warning(&self) -> Option<&str> {
        let mut reports = self.status.nodes.iter().filter_map(|node| node.health.as_ref());
        let report = reports.find(|health| health.status == ProviderStatus::Connected && !health.error.is_empty())?;
        Some(&report.error)
    }

    pub(crate) fn has_certificates(&self) -> bool {
        self.view.record.checks_certificates()
    }

    /// Creates a page of the authenticator. Its controls depend only on the revision.
    pub(crate) fn page<'a>(&self, session: &Session, tab: Tab, title: &'a str, body: &Markup) -> DashboardPage<'a> {
        let record = &self.view.record;
        let url = |page| urls::authenticator(self.key(), page);
        if tab == Tab::Users {
            return self.user_page(session, &self.owner(), title, body);
        }
        let why_disabled = session.why_disabled(op::UpdateAuthenticator);
        let body = html! {
            (self.tabs(tab))
            @if self.is_rule_source() {
                @if let Some(warning) = self.node_warning() { (banner(Tone::Warn, &with_code(&words::capitalized(warning)), None)) }
            }
            @if tab != Tab::Changes && !self.view.authorities.is_empty() {
                @if let Some(warning) = self.node_warning() { (banner(Tone::Warn, &with_code(&words::capitalized(warning)), None)) }
                (authority_table(&self.view.authorities))
            }
            (body)
        };
        let items = html! {
            form method="post" action=(url("/reset")) { (Button::new("Reset counters").disabled(why_disabled)) }
            @if source_kind(record).is_some() { (link_unless(&url("/as-source"), "Read rules from this database…", why_disabled)) }
            (link_unless(&url("/purge"), "Clear cache…", why_disabled))
            (link_unless(&url("/delete"), "Delete…", why_disabled))
        };
        DashboardPage::new(Section::Authenticators, title, body)
            .live(format!("status:{}", self.topic()), record.revision)
            .title_icon(self.icon())
            .breadcrumbs([(urls::chain(&record.key.chain), "Authenticators")])
            .lead(html! {
                @let [status, about] = self.head_parts(&session.context.app);
                (status) " "
                span {
                    (about) " · changed by " (session.admin().history.event_by(&record.updated_by).actor) " "
                    (format::ago(session.now(), record.updated_at))
                }
            })
            .actions(html! { @if record.enabled { "On" } @else { "Off" } (switch(self, why_disabled)) (menu(self.name(), &items)) })
    }
}
