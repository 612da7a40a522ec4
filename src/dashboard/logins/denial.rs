//! One denial, with the steps that the node recorded.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{DeniedLogin, LoginTestResult, Reason, UserOwner};
use portcullis_server::admin::{AuthenticatorView, ClusterDenial, DenialFilter, NodeLoginTest, op};
use portcullis_server::words;

use super::denials::client_name;
use super::login_result;
use crate::rules::bans;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{format, icon_link, node_name, node_names};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /denials/{id}`.
pub(crate) async fn page(session: Session, Path(id): Path<String>) -> Result<Response, PageError> {
    let admin = session.admin();
    let now = session.now();
    admin.collect_denials();
    let filter = DenialFilter {
        id,
        ..DenialFilter::default()
    };
    let found = admin.denials(&filter, 1, "")?.items.pop();
    let denial = found.ok_or_else(|| PageError::expired("This denial is no longer kept."))?;
    let login = &denial.login;
    let chain = admin.authenticators(&denial.login.step.chain);

    let body = html! {
        div.columns.wide {
            div id="answer" { (steps(&denial, &chain)) }
            dl.pairs.facts {
                dt { "Last denial" } dd { (format::date_time(denial.last_at)) }
                @if denial.count > 1 { dt { "Denials" } dd { (format::count(denial.count)) " since " (format::moment(now, denial.first_at)) } }
                @for (name, value) in [
                    ("Username", &login.username), ("Namespace", &login.namespace),
                    ("Client ID", &login.client_id), ("Address", &login.peer_host), ("Listener", &login.listener),
                    ("Chain", &login.step.chain), ("Nodes", &node_names(denial.nodes())),
                ] {
                    @if !value.is_empty() { dt { (name) } dd { (value) } }
                }
                @for view in &chain { (user_link(&session, login, view)) }
            }
        }
    };
    let actions = html! {
        // A refused request is the fault of a broker, and its address can be that of the broker.
        @if login.reason != Reason::RequestRefused {
            @if login.has_real_names && session.may(op::TestLogin) { (icon_link(&try_url(login), "login", "Try with a password", None)) }
            (bans::panel_button(&session, &bans::url_for(login, &session.context.page_url), "Ban…"))
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Denials, client_name(login), body)
            .breadcrumbs([("/denials", "Denials")])
            .lead(html! { "As recorded at the last denial. The password is not kept." })
            .actions(actions),
    ))
}

/// A link to the user of the login; empty unless this authenticator stores such a user.
fn user_link(session: &Session, login: &DeniedLogin, view: &AuthenticatorView) -> Markup {
    if !view.keeps_users || !login.has_real_names {
        return html! {};
    }
    let owner = UserOwner::new(&view.record.key, &login.namespace);
    for name in [&login.username, &login.client_id] {
        if let Ok(user) = session.admin().user_of_login(&owner, name) {
            let url = urls::user(&user.key.owner(), &user.key.user_id, "");
            let database = words::authenticator(&view.record.key.id);
            return html! { dt { "User" } dd { a href=(url) { (name) } " in " (database) } };
        }
    }
    html! {}
}

fn steps(denial: &ClusterDenial, chain: &[AuthenticatorView]) -> Markup {
    let result = LoginTestResult {
        outcome: Err(denial.login.reason),
        authenticator: denial.login.step.id.clone(),
        steps: denial.steps.to_vec(),
        took: denial.steps.iter().map(|step| step.took).sum(),
        remark: String::new(),
    };
    let node = denial.last_node();
    html! {
        (login_result::render(&[NodeLoginTest { node, result: Ok(result) }], chain))
        @if denial.steps.is_empty() && !chain.is_empty() { p.muted { (node_name(node)) " has recorded no steps." } }
    }
}

fn try_url(login: &DeniedLogin) -> String {
    let query = [
        ("username", &*login.username),
        ("client_id", &login.client_id),
        ("listener", &login.listener),
        ("peer_host", &login.peer_host),
    ];
    urls::try_login(&login.step.chain, &login.namespace, &query)
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{AuthenticatorKey, DeniedLogin, Reason};

    use super::try_url;

    #[test]
    fn a_denied_login_is_tried_in_its_namespace() {
        for (namespace, expected) in [
            ("acme", "/try?username=ann&client_attrs=tns:%20acme"),
            ("", "/try?username=ann"),
            ("acme\nlevel: 3", "/try?username=ann"),
        ] {
            let login = DeniedLogin {
                username: "ann".into(),
                client_id: String::new(),
                has_real_names: true,
                listener: String::new(),
                peer_host: String::new(),
                reason: Reason::BadUsernameOrPassword,
                step: AuthenticatorKey::default(),
                namespace: namespace.into(),
            };
            assert_eq!(try_url(&login), expected);
        }
    }
}
