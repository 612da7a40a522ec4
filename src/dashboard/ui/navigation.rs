//! The sections of the dashboard, and the menu that leads to them.

use maud::{Markup, html};
use portcullis_server::admin::{Operation, Policy, op};
use portcullis_server::words::capitalized;

use super::{Button, icon, node_name};
use crate::nodes::cluster_health;
use crate::web::request::{Session, role_name};

/// The part of the dashboard that a page belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Authenticators,
    Users,
    Permissions,
    Namespaces,
    Try,
    Denials,
    Bans,
    Cluster,
    Sites,
    Changes,
    Operators,
    Settings,
    Connect,
    Account,
    Help,
}

impl Section {
    /// The operation that the first page of the section shows.
    pub(crate) const fn operation(self) -> Policy {
        match self {
            Self::Operators => op::ListAccounts::POLICY,
            Self::Users | Self::Try | Self::Help => op::ListUsers::POLICY,
            Self::Permissions => op::ListRuleSets::POLICY,
            Self::Denials => op::ListDenials::POLICY,
            Self::Bans => op::ListBans::POLICY,
            Self::Sites => op::GetCopy::POLICY,
            _ => op::ViewCluster::POLICY,
        }
    }
}

pub(crate) struct MenuEntry {
    pub(crate) url: &'static str,
    pub(crate) name: &'static str,
    icon: &'static str,
    pub(crate) section: Section,
}

pub(crate) static NAVIGATION: [MenuEntry; 15] = [
    MenuEntry {
        url: "/",
        name: "Overview",
        icon: "overview",
        section: Section::Overview,
    },
    MenuEntry {
        url: "/authenticators",
        name: "Authenticators",
        icon: "shield",
        section: Section::Authenticators,
    },
    MenuEntry {
        url: "/users",
        name: "Users",
        icon: "user",
        section: Section::Users,
    },
    MenuEntry {
        url: "/permissions",
        name: "Permissions",
        icon: "rules",
        section: Section::Permissions,
    },
    MenuEntry {
        url: "/try",
        name: "Try a login",
        icon: "login",
        section: Section::Try,
    },
    MenuEntry {
        url: "/denials",
        name: "Denials",
        icon: "denied",
        section: Section::Denials,
    },
    MenuEntry {
        url: "/bans",
        name: "Bans",
        icon: "ban",
        section: Section::Bans,
    },
    MenuEntry {
        url: "/cluster",
        name: "Cluster",
        icon: "cluster",
        section: Section::Cluster,
    },
    MenuEntry {
        url: "/sites",
        name: "Sites",
        icon: "site",
        section: Section::Sites,
    },
    MenuEntry {
        url: "/namespaces",
        name: "Namespaces",
        icon: "tenants",
        section: Section::Namespaces,
    },
    MenuEntry {
        url: "/changes",
        name: "Changes",
        icon: "changes",
        section: Section::Changes,
    },
    MenuEntry {
        url: "/operators",
        name: "Operators",
        icon: "key",
        section: Section::Operators,
    },
    MenuEntry {
        url: "/settings",
        name: "Settings",
        icon: "settings",
        section: Section::Settings,
    },
    MenuEntry {
        url: "/connect",
        name: "Connect a broker",
        icon: "plug",
        section: Section::Connect,
    },
    MenuEntry {
        url: "/help",
        name: "Help",
        icon: "help",
        section: Section::Help,
    },
];

/// The menu is a popover in a narrow window, and needs no script for that.
pub(super) fn sidebar(session: &Session, current: Section) -> Markup {
    let app = &session.context.app;
    let account = &session.operator.account;
    html! {
        header.bar {
            a.brand href="/" { (icon("logo")) strong { "Portcullis" } " " span.small.muted { (session.namespace().unwrap_or(app.cluster_name(&session.health.cluster_id))) } }
            @if session.may(op::ViewCluster) {
                button.reserved id="search" hidden type="button" aria-label="Search Ctrl K" { (icon("search")) span { "Search " } kbd { "Ctrl K" } }
            }
            button.plain.square popovertarget="menu" aria-label="Menu" { (icon("menu")) }
            nav.main id="menu" popover aria-label="Main" {
                @for entry in &NAVIGATION {
                    @if is_shown(session, entry.section) { (menu_link(session, entry, current)) }
                }
                details.menu {
                    summary { (icon("user")) span.cut { (account.name) } " " span.small { (capitalized(role_name(account.role))) } }
                    div.popover.items {
                        a href="/account" { "Your account" }
                        form method="post" action="/logout" { (Button::new("Sign out")) }
                    }
                }
                p.small.muted.cut { (node_name(session.health.node)) " " span id="live" hidden {} }
            }
        }
    }
}

fn is_shown(session: &Session, section: Section) -> bool {
    session.namespace().is_none() || session.may(section.operation())
}

fn menu_link(session: &Session, entry: &MenuEntry, current: Section) -> Markup {
    if let Some(why) = session.missing_role(entry.section.operation()) {
        return html! { a role="link" aria-disabled="true" title=(why) { (icon(entry.icon)) (entry.name) } };
    }
    let app = &session.context.app;
    html! {
        a href=(entry.url) aria-current=[(entry.section == current).then_some("page")] {
            (icon(entry.icon)) (entry.name)
            @if entry.section == Section::Authenticators { (cluster_health::backends_down(app)) }
            @if entry.section == Section::Cluster { (cluster_health::nodes_down(app)) }
        }
    }
}
