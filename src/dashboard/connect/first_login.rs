//! Shows the first login of a broker or proxy when it arrives.

use maud::{Markup, html};
use portcullis_server::admin::denial_id;
use portcullis_server::words;

use crate::app_state::AppState;
use crate::ui::{Tone, format, node_name, pill};
use crate::urls;
use crate::web::live::{Gone, LiveParts};

/// `broker` is the id of its API key, or `nats`.
pub(crate) fn live(app: &AppState, broker: &str) -> Result<LiveParts, Gone> {
    Ok(LiveParts {
        fragments: vec![status(app, broker)],
        ..LiveParts::default()
    })
}

/// The first allowed login on any node, or else the last denied one.
pub(super) fn status(app: &AppState, broker: &str) -> Markup {
    let nodes = app.admin.list_nodes().nodes;
    let logins = nodes
        .iter()
        .flat_map(|node| node.activity().first_logins.into_iter().map(|login| (node.id, login)));
    let mut logins: Vec<_> = logins.filter(|(_, login)| login.broker == broker).collect();
    logins.sort_by_key(|(_, login)| login.at);
    let first_allowed = logins.iter().find(|(_, login)| login.denial.is_none());
    let Some((node, login)) = first_allowed.or(logins.last()) else {
        return html! {
            div.tight id="first-login" {
                p { (pill(Tone::Off, "Waiting for the first login.")) }
                p.muted { "Connect a client. If nothing arrives, read the log of the program, and look for refused requests among the " a href="/denials" target="_blank" { "denials" } "." }
            }
        };
    };

    let client = if login.client.is_empty() {
        "A client"
    } else {
        &login.client
    };
    let (tone, text) = match &login.denial {
        None => (Tone::Ok, format!("Connected. {client} has logged in.")),
        Some(denied) => (
            Tone::Warn,
            format!(
                "Connected, but {client} was denied: {}.",
                words::reason_at(denied.reason, &denied.step.id)
            ),
        ),
    };
    html! {
        div.tight id="first-login" data-say=(text) {
            p { (pill(tone, &text)) }
            p.muted {
                (format::moment(app.clock.now(), login.at)) " on " (node_name(*node)) ". "
                @if let Some(denied) = &login.denial { a href=(urls::denial(&denial_id(denied))) target="_blank" { "Show steps" } }
            }
        }
    }
}
