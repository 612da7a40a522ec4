//! The form for a new ban. `assets/ban.mjs` shows it in a panel, and asks for its sentence after each input.

use std::time::Duration;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{BanDoubt, ClientSelector, NameKind, parse_network};
use portcullis_model::fields::{Violation, parse_duration};
use portcullis_server::admin::{AdminError, BanKind, Call, Consequence, WholeCluster, ban_subject, op};
use portcullis_server::words;
use portcullis_store::command::NewBan;

use super::{KINDS, back, described, effect, is_network};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, folded, hidden, icon, text};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const LIFETIMES: [(&str, &str); 4] = [("1h", "1 hour"), ("1d", "1 day"), ("7d", "7 days"), ("", "For good")];

/// The text of a ban, and the kind as which it is read.
#[derive(Clone, Copy)]
pub(super) struct BanInput<'a> {
    kind: BanKind,
    value: &'a str,
}

impl<'a> BanInput<'a> {
    /// A form sends `value`. A link has `name`, or the names of a client under their kinds. Without `kind`, the text decides.
    pub(super) fn read(form: &'a FormData) -> Self {
        let chosen = form.filled("kind").map(|name| {
            let known = KINDS.iter().find(|(_, known, _)| *known == name);
            known.map_or(BanKind::Unspecified, |(kind, ..)| *kind)
        });
        let field = if form.has("value") { "value" } else { "name" };
        if !form.has(field)
            && let Some(offered) = Self::offered(form).find(|offered| chosen.is_none_or(|kind| kind == offered.kind))
        {
            return offered;
        }
        let value = form.text(field);
        Self {
            kind: chosen.unwrap_or_else(|| kind_of_text(value)),
            value,
        }
    }

    fn offered(form: &'a FormData) -> impl Iterator<Item = Self> {
        KINDS.into_iter().filter_map(|(kind, name, _)| {
            Some(Self {
                kind,
                value: form.filled(name)?,
            })
        })
    }

    pub(super) fn subject(self) -> Result<ClientSelector, Violation> {
        ban_subject(self.kind, self.value)
    }

    fn noun(self) -> &'static str {
        match self.kind {
            BanKind::Unspecified | BanKind::Username => "username",
            BanKind::ClientId => "client ID",
            BanKind::Address if self.subject().is_ok_and(|subject| is_network(&subject)) => "network",
            BanKind::Address => "address",
        }
    }
}

/// A mistyped network counts as a network, so that it gets an error and does not ban a name.
fn kind_of_text(text: &str) -> BanKind {
    let address = text.split_once('/').map_or(text, |(address, _)| address);
    if parse_network(address).is_some() {
        BanKind::Address
    } else {
        BanKind::Username
    }
}

/// A valid ban that is not added yet.
struct BanDraft {
    subject: ClientSelector,
    namespace: String,
    lifetime: Option<Duration>,
    doubt: Option<BanDoubt>,
    has_unknown_name: bool,
    /// The name is that of a built-in user without a namespace, so the operator chooses whether tenants are banned too.
    names_own_user: bool,
    spares_tenants: bool,
    /// The form sends this back, so that it adds only a ban that the operator has seen.
    description: String,
}

impl BanDraft {
    fn read(session: &Session, call: &Call<op::ChangeBans>, form: &FormData) -> Result<Self, AdminError> {
        let namespace = call.namespace(form.text("namespace").trim())?;
        let shown_namespace = if session.namespace().is_some() { "" } else { &namespace };
        let subject = BanInput::read(form).subject()?;
        let lifetime = form.filled("lifetime").map(parse_duration).transpose();
        let names_own_user = session.admin().bans.names_own_user(call, &namespace, &subject);
        let consequences = session
            .admin()
            .safeguards
            .preview_bans(call, &namespace, std::slice::from_ref(&subject))?;
        let knows = |kind, name| session.admin().safeguards.knows_name(call, kind, name, &namespace);
        Ok(Self {
            has_unknown_name: match &subject {
                ClientSelector::Username(name) => !knows(NameKind::Username, name),
                ClientSelector::ClientId(name) => !knows(NameKind::ClientId, name),
                ClientSelector::Network(_) => false,
            },
            names_own_user,
            spares_tenants: names_own_user && !form.has("all_namespaces"),
            lifetime: lifetime.map_err(|_| Violation::new("lifetime", "must be a duration such as `1h`"))?,
            doubt: match consequences.first() {
                Some(Consequence::DoubtfulBan(_, doubt)) => Some(*doubt),
                _ => None,
            },
            description: described(&subject, shown_namespace),
            subject,
            namespace,
        })
    }

    fn is_confirmed(&self, form: &FormData) -> bool {
        if self.doubt.is_some() {
            return form.text("confirmed") == self.description;
        }
        // A program that posts a ban has seen no sentence, and sends no such field.
        !form.has("shown") || form.text("shown") == self.description
    }
}

/// `GET /bans/new`. The query can have all fields of the form.
pub(crate) async fn open(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    let call = session.call(op::ChangeBans, WholeCluster)?;
    if BanInput::read(&query).value.is_empty() {
        return Ok(page(&session, &query, None, &FormErrors::default()));
    }
    match BanDraft::read(&session, &call, &query) {
        Ok(draft) => Ok(page(&session, &query, Some(&draft), &FormErrors::default())),
        Err(error) => page_with_error(&session, &query, error),
    }
}

/// `POST /bans/new`.
pub(crate) async fn add(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ChangeBans, WholeCluster)?;
    let response = add_or_ask(&session, &call, &input).await;
    response.or_else(|error| page_with_error(&session, &input, error))
}

async fn add_or_ask(session: &Session, call: &Call<op::ChangeBans>, input: &FormData) -> Result<Response, AdminError> {
    let draft = BanDraft::read(session, call, input)?;
    if !draft.is_confirmed(input) {
        return Ok(page(session, input, Some(&draft), &FormErrors::default()));
    }
    let ban = NewBan {
        subject: draft.subject,
        spares_tenants: draft.spares_tenants,
        until: draft.lifetime.map(|lifetime| session.now().plus(lifetime)),
        reason: input.text("reason").trim().to_owned(),
    };
    let only_new = false;
    let added = session
        .admin()
        .bans
        .add_bans(call, &draft.namespace, vec![ban], only_new)
        .await?;
    let reach = if added
        .bans
        .iter()
        .any(|ban| ban.spares_tenants && ban.tenants_until.is_none())
    {
        " outside of tenants"
    } else {
        ""
    };
    let message = format!("The {} is banned{reach}.", draft.description);
    let flash = session
        .flash_with_receipt(message, added.revision, Some(added.claim()))
        .await;
    Ok(flash.redirect(back(input)))
}

fn page_with_error(session: &Session, form: &FormData, error: AdminError) -> Result<Response, PageError> {
    if matches!(error, AdminError::Forbidden(_)) {
        return Err(error.into());
    }
    Ok(page(session, form, None, &FormErrors::from(&error)))
}

fn page(session: &Session, form: &FormData, draft: Option<&BanDraft>, errors: &FormErrors) -> Response {
    let errors = &errors.at_controls(&[("value", "value"), ("reason", "reason"), ("namespace", "namespace")]);
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let input = BanInput::read(form);
    let has_namespace = session.namespace().is_none() && form.filled("namespace").is_some();
    let body = html! {
        form.form.stacked.ban method="post" action="/bans/new" {
            div.panel-head hidden { h2 { "Add ban" } button.plain.square type="button" aria-label="Close" data-close { (icon("close")) } }
            (hidden("back", back(form)))
            div.subject {
                (text(field("value", "Username, client ID, address or network").value(input.value).required()))
                (kind_menu(input))
                (other_names(form, input))
            }
            (lifetimes(form.text("lifetime")))
            div.optional { (text(field("reason", "Reason"))) }
            @if has_namespace || session.admin().sees_namespaces() {
                (folded("Namespace", "For tenants", has_namespace, &text(field("namespace", "Only in").placeholder("All namespaces"))))
            }
            div.effect data-part="effect" { (errors.summary()) (decision(session, form, draft)) }
        }
    };
    let is_refused = !errors.is_empty() || draft.is_some_and(|draft| draft.doubt.is_some());
    session.page(
        DashboardPage::new(Section::Bans, "Add ban", body)
            .breadcrumbs([("/bans", "Bans")])
            .refused(is_refused && session.context.is_form_submission),
    )
}

/// The kind that fits the text has an empty value, so that it follows the next change of the text.
fn kind_menu(input: BanInput<'_>) -> Markup {
    let fitting = kind_of_text(input.value);
    html! {
        div.read-as {
            label for="f-kind" { "Read as" }
            select id="f-kind" name="kind" data-part="kind" {
                @if input.value.is_empty() { option value="" { "Automatic" } }
                @for (kind, name, _) in KINDS {
                    @let follows_text = kind == fitting && !input.value.is_empty();
                    @let is_selected = kind == input.kind && (follows_text || kind != fitting);
                    option value=(if follows_text { "" } else { name }) selected[is_selected] {
                        (words::capitalized(BanInput { kind, ..input }.noun()))
                    }
                }
            }
            span data-part="size" { @if let Ok(subject) = input.subject() { (effect::size(&subject)) } }
        }
    }
}

/// Links to the same form with the other names of a denied client.
fn other_names(form: &FormData, shown: BanInput<'_>) -> Markup {
    let kept = ["username", "client_id", "address", "namespace", "back"].map(|name| (name, form.text(name)));
    let url = urls::with("/bans/new", &kept);
    html! {
        @for (kind, name, _) in KINDS {
            @let other = BanInput { kind, value: form.text(name) };
            @if kind != shown.kind && !other.value.is_empty() {
                a.other href=(urls::with(&url, &[("kind", name)])) { "Use its " (other.noun()) " " (other.value) }
            }
        }
    }
}

fn lifetimes(chosen: &str) -> Markup {
    html! {
        fieldset {
            legend { "For how long" }
            div.lifetimes {
                @for (value, label) in LIFETIMES {
                    label { input type="radio" name="lifetime" value=(value) checked[value == chosen]; (label) }
                }
            }
        }
    }
}

/// The sentence, the warnings and the buttons.
fn decision(session: &Session, form: &FormData, draft: Option<&BanDraft>) -> Markup {
    let why_disabled = session.why_disabled(op::ChangeBans);
    let buttons = |first: Button<'_>| {
        html! {
            div.actions { (first.disabled(why_disabled)) a.button href=(back(form)) data-close { "Cancel" } }
        }
    };
    let next_step = html! { (hidden("shown", "")) (buttons(Button::primary("Continue"))) };
    let Some(draft) = draft else { return next_step };
    let is_answer = session.context.is_form_submission;
    if let Some(doubt) = draft.doubt {
        let warning =
            html! { strong { "A ban of the " (draft.description) " may match no client. " } (doubt.to_string()) };
        // The Enter key presses the first button, which confirms nothing.
        return html! {
            div tabindex="-1" data-focus[is_answer] { (banner(Tone::Warn, &warning, None)) }
            (hidden("shown", ""))
            (buttons(Button::new("Check again")))
            div.actions { (Button::danger("Ban anyway").value("confirmed", &draft.description).disabled(why_disabled)) }
        };
    }

    let noun = BanInput::read(form).noun();
    let unknown = match draft.subject {
        ClientSelector::ClientId(_) => "No recent denial has this client ID.",
        _ => "No built-in user and no recent denial has this username.",
    };
    html! {
        div.sentence tabindex="-1" data-focus[is_answer] {
            (effect::sentence(&draft.subject, &draft.namespace, draft.spares_tenants, draft.lifetime, session.now()))
            @if draft.names_own_user {
                (checkbox(Field::new("all_namespaces", "Also ban this name for tenants"), !draft.spares_tenants))
            }
            @if draft.has_unknown_name {
                (banner(Tone::Warn, &html! { (unknown) " Check its spelling." }, None))
            }
        }
        (hidden("shown", &draft.description))
        (buttons(Button::primary(&format!("Ban {noun}"))))
        @if matches!(draft.subject, ClientSelector::Network(_)) { p.help { "Needs a broker that sends addresses." } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(fields: &[(&str, &str)]) -> String {
        match BanInput::read(&FormData::new(fields)).subject() {
            Ok(subject) => described(&subject, ""),
            Err(_) => "invalid".to_owned(),
        }
    }

    #[test]
    fn the_kind_of_a_ban_follows_the_text_unless_one_is_chosen() {
        assert_eq!(read(&[("value", "meter-1")]), "user name meter-1");
        assert_eq!(read(&[("value", "203.0.113.9")]), "address 203.0.113.9");
        assert_eq!(
            read(&[("value", "203.0.113.9/24"), ("kind", "")]),
            "network 203.0.113.0/24"
        );
        assert_eq!(read(&[("value", "203.0.113.0/33")]), "invalid");
        assert_eq!(
            read(&[("name", "10.0.0.1"), ("kind", "client_id")]),
            "client ID 10.0.0.1"
        );
        assert_eq!(read(&[("value", "ann"), ("kind", "other")]), "invalid");
        assert_eq!(read(&[("client_id", "c1"), ("address", "10.0.0.1")]), "client ID c1");
        assert_eq!(
            read(&[("username", "ann"), ("address", "::1"), ("kind", "address")]),
            "address ::1"
        );
    }

    #[test]
    fn a_ban_returns_only_to_a_page_of_the_dashboard() {
        assert_eq!(
            back(&FormData::new(&[("back", "/denials?kind=topics")])),
            "/denials?kind=topics"
        );
        assert_eq!(back(&FormData::new(&[("back", "//example.org")])), "/bans");
    }
}
