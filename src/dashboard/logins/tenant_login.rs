//! *Try a login* for the account of a tenant, which may test only its own built-in users.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{GLOBAL_CHAIN, Secret};
use portcullis_server::admin::{ChainName, CheckedClient, OwnLoginTest, chain_or_global, op};
use portcullis_server::words;

use crate::form::FormData;
use crate::permissions::page::client_id_note;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, hidden, link, password, pill, select, text};
use crate::urls;
use crate::users::list::databases;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(super) fn page(session: &Session, form: &FormData, errors: &FormErrors, result: Option<&OwnLoginTest>) -> Response {
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let mut chains: Vec<_> = databases(session).map(|owner| owner.chain().to_owned()).collect();
    chains.dedup();
    let choices: Vec<_> = chains.iter().map(|chain| (chain.as_str(), chain.as_str())).collect();
    let chain = chain_or_global(
        form.filled("chain")
            .or(chains.first().map(String::as_str))
            .unwrap_or_default(),
    );
    let body = html! {
        div.try {
            form.form.stacked method="post" action="/try" {
                (text(field("username", "Username").required()))
                (password(field("password", "Password")))
                (text(field("client_id", "Client ID").placeholder("Optional")))
                @if chains.len() > 1 { (select(field("chain", "Chain"), &choices)) }
                @else { (hidden("chain", chains.first().map_or(GLOBAL_CHAIN, String::as_str))) }
                div { (Button::primary("Try login").disabled(session.missing_role(op::TestOwnUser))) }
            }
            div.stack id="answer" { (errors.summary()) @if let Some(result) = result { (answer(result)) } p { (client_id_note(session, &chain)) } }
        }
    };
    session.page(
        DashboardPage::new(Section::Try, "Try a login", body)
            .lead(html! { "Tests the password of one of your users. A wrong one counts as a guess, so several can lock the name." })
            .refused(!errors.is_empty()),
    )
}

fn answer(result: &OwnLoginTest) -> Markup {
    html! {
        section.stack id="result" aria-label="Result" tabindex="-1" data-focus {
            @match result {
                OwnLoginTest::UnknownUser => div.verdict { h2 { (pill(Tone::Off, "Not tested")) } p { "None of your users has this name." } },
                OwnLoginTest::NotDecidedByUser => div.verdict {
                    h2 { (pill(Tone::Off, "Not tested")) }
                    p { "The password of this user was not checked. It logs in with SCRAM or a certificate, or the operators of the cluster let another step decide." }
                },
                OwnLoginTest::Decided { user, login_name, outcome } => {
                    div.verdict { @match outcome {
                        Ok(()) => h2 { (pill(Tone::Ok, "Allowed")) },
                        Err(reason) => { h2 { (pill(Tone::Error, "Denied")) } p { (words::reason(*reason)) "." } },
                    } }
                    p { "The device sends the name " code { (login_name) } "." }
                    div { (link(&format!("{}#rules", urls::user(&user.owner(), &user.user_id, "")), "See its topics")) }
                }
            }
        }
    }
}

pub(super) async fn submit(session: &Session, input: &FormData) -> Result<Response, PageError> {
    let call = session.call(op::TestOwnUser, ChainName(chain_or_global(input.text("chain"))))?;
    let client = CheckedClient {
        username: input.text("username").to_owned(),
        client_id: input.text("client_id").to_owned(),
        ..CheckedClient::default()
    };
    let password = Secret::new(input.text("password"));
    Ok(
        match session.admin().diagnosis.test_own_user(&call, client, &password).await {
            Ok(result) => page(session, input, &FormErrors::default(), Some(&result)),
            Err(error) => page(session, input, &FormErrors::from(&error), None),
        },
    )
}
