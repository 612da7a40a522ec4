//! The addresses that have sent too many wrong passwords.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_backends::LimitedAddress;
use portcullis_model::auth::network_name;
use portcullis_server::admin::{AdminError, WholeCluster, op};
use portcullis_server::cluster_settings::read_exempt_networks;
use portcullis_store::SettingsChange;

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, empty_state, format, hidden, link, pill, table};
use crate::urls;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const URL: &str = "/addresses";

fn limited_addresses(session: &Session) -> Result<Vec<LimitedAddress>, PageError> {
    let call = session.call(op::ListLimitedAddresses, WholeCluster)?;
    Ok(session.admin().diagnosis.list_limited_addresses(&call))
}

/// A warning for other pages. It is empty unless an address is limited and the operator may see that.
pub(crate) fn warning(session: &Session) -> Markup {
    if !session.may(op::ListLimitedAddresses) {
        return html! {};
    }
    let subject = match limited_addresses(session).unwrap_or_default().as_slice() {
        [] => return html! {},
        [only] => format!("{} has", network_name(only.network)),
        several => format!("{} addresses have", format::count(several.len() as u64)),
    };
    let text = html! { strong { (subject) " sent too many wrong passwords." } " New clients there may have to wait." };
    banner(Tone::Warn, &text, Some(link(URL, "Show addresses")))
}

/// `GET /addresses`.
pub(crate) async fn page(session: Session) -> Result<Response, PageError> {
    let addresses = limited_addresses(&session)?;
    let exempt = session.admin().settings().settings.exempt_network_names();
    let rows = html! { @for address in &addresses { (row(&session, address)) } };
    let body = html! {
        div.stack {
            @if addresses.is_empty() {
                (empty_state("No limited addresses", "No address has been over its limit in the last 10 minutes.", &html! {}))
            } @else {
                (table("Limited addresses", &["Address", "New clients", "Last limited", "Actions"], &rows))
            }
            p.muted {
                @if exempt.is_empty() { "No network is exempt. " } @else { "Exempt networks: " (exempt.join(", ")) ". " }
                a href="/settings" { "Change the settings" }
            }
        }
    };
    let lead = html! { "These addresses have sent too many wrong passwords. Clients that have logged in before are not affected." };
    Ok(session.page(
        DashboardPage::new(Section::Denials, "Limited addresses", body)
            .breadcrumbs([("/denials", "Denials")])
            .lead(lead),
    ))
}

fn row(session: &Session, limited: &LimitedAddress) -> Markup {
    let address = network_name(limited.network);
    let now = session.now();
    // Denials have whole addresses, which begin like their IPv6 network.
    let denials = urls::with("/denials", &[("client", address.trim_end_matches(":/64"))]);
    let status = match limited.until {
        Some(end) => {
            let wait = format::time_between(now, end);
            pill(Tone::Warn, &format!("Wait {}", format::wait(wait)))
        }
        None => pill(Tone::Ok, "Can log in now"),
    };
    html! {
        tr {
            th scope="row" { a href=(denials) { (address) } }
            td { (status) }
            td.muted { (format::ago(now, limited.last_limited_at)) }
            td { div.actions {
                form method="post" action="/addresses/unlock" {
                    (hidden("address", &address))
                    (Button::new("Unlock").accessible_name(&format!("Unlock {address}")).disabled(session.why_disabled(op::UnlockAddress)))
                }
                form method="post" action="/addresses/exempt" {
                    (hidden("address", &address))
                    (Button::new("Exempt").accessible_name(&format!("Exempt {address}")).disabled(session.why_disabled(op::UpdateSettings)))
                }
            } }
        }
    }
}

/// The message after a name or an address was unlocked.
pub(crate) fn unlock_receipt(subject: &str, warnings: &[String]) -> Flash {
    if warnings.is_empty() {
        return Flash::new(format!("{subject} is unlocked."));
    }
    Flash::warning(format!("{subject} is unlocked, but {}.", warnings.join("; ")))
}

/// `POST /addresses/unlock`.
pub(crate) async fn unlock(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UnlockAddress, WholeCluster)?;
    let unlocked = session
        .admin()
        .diagnosis
        .unlock_address(&call, input.text("address"))
        .await?;
    Ok(unlock_receipt(&unlocked.address, &unlocked.warnings).redirect(URL))
}

/// `POST /addresses/exempt`.
pub(crate) async fn exempt(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSettings, WholeCluster)?;
    let address = input.text("address").trim();
    if address.is_empty() {
        return Err(PageError::invalid_request("Choose an address."));
    }

    let settings = session.admin().settings().settings;
    let earlier = settings.exempt_network_names();
    let networks = read_exempt_networks(earlier.iter().map(String::as_str).chain([address]));
    let change = SettingsChange {
        exempt_networks: Some(networks.map_err(AdminError::from)?),
        ..SettingsChange::default()
    };
    let call = call.if_revision(Some(settings.revision));
    session.admin().nodes.update_settings(&call, change, Vec::new()).await?;
    Ok(Flash::new(format!("{address} is exempt from the limit.")).redirect(URL))
}
