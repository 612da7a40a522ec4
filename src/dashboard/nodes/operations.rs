//! Operations on nodes: add, promote, remove, hand over leadership, take a snapshot.

use axum::extract::Path;
use axum::response::Response;
use maud::html;
use portcullis_cluster::TokenUse;
use portcullis_server::admin::{AdminError, WholeCluster, op};

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, format, link, node_name};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /cluster/join`. A member gets all secrets, so this needs the password. Only the response shows the token.
pub(crate) async fn add_node(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::CreateJoinToken, WholeCluster)?;
    let confirmed = if input.has("sure") {
        session.confirm(input.text("password")).await
    } else {
        Err(FormErrors::default())
    };
    let is_learner = input.has("learner");
    let learner = Field::new("learner", "Learner").help("It answers logins, but gets no vote until you promote it.");
    let body = match confirmed {
        Ok(()) => {
            let usage = if is_learner {
                TokenUse::Learner
            } else {
                TokenUse::AnyNode
            };
            let created = session.admin().nodes.create_join_token(&call, usage, None).await?;
            html! {
                p { "On the new node, put this token into the file " code { "token" } ". It works once, within 10 minutes." }
                code { (created.token) }
                p { "Then start the node:" }
                code { "portcullis serve --config node.toml --join " (created.peer_address) " --join-token-file token" }
            }
        }
        Err(errors) => html! {
            form.form method="post" action="/cluster/join" {
                (errors.summary()) p { "The new node gets a copy of all users and secrets." }
                (checkbox(learner, is_learner))
                (session.password_confirmation(&errors))
                div.foot { (Button::primary("Create join token").value("sure", "true")) (link("/cluster", "Cancel")) }
            }
        },
    };
    Ok(session.page(DashboardPage::new(Section::Cluster, "Add node", body).breadcrumbs([("/cluster", "Cluster")])))
}

/// `GET /cluster/nodes/{id}/hand-over`.
pub(crate) async fn confirm_hand_over(session: Session, Path(id): Path<u64>) -> Result<Response, PageError> {
    session.require(op::TransferLeadership)?;
    session.admin().node_status(id)?;
    Ok(hand_over_page(&session, id, &FormErrors::default()))
}

fn hand_over_page(session: &Session, id: u64, errors: &FormErrors) -> Response {
    let name = node_name(id);
    let is_leader = session.admin().list_nodes().leader == id;
    let why_disabled = session.why_disabled(op::TransferLeadership);
    let why_disabled = why_disabled.or((!is_leader).then_some("It is not the leader."));
    let body = html! {
        (errors.summary())
        @if is_leader {
            (banner(Tone::Info, &html! {
                "Another voter becomes the leader. Changes pause for a moment; logins continue."
            }, None))
        } @else {
            (banner(Tone::Warn, &html! { (name) " is not the leader." }, None))
        }
        form.form method="post" action={ "/cluster/nodes/" (id) "/hand-over" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Hand over").disabled(why_disabled)) (link("/cluster", "Cancel")) }
        }
    };
    let title = format!("Hand over leadership of {name}?");
    session.page(
        DashboardPage::new(Section::Cluster, &title, body)
            .breadcrumbs([("/cluster", "Cluster")])
            .refused(!errors.is_empty()),
    )
}

/// `POST /cluster/nodes/{id}/hand-over`. Refused if another node has become the leader.
pub(crate) async fn hand_over(session: Session, Path(id): Path<u64>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::TransferLeadership, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(hand_over_page(&session, id, &errors));
    }
    let leader = session.admin().nodes.hand_over(&call, id).await?;
    Ok(Flash::new(format!("{} is the leader.", node_name(leader))).redirect("/cluster"))
}

/// `POST /cluster/promote`.
pub(crate) async fn promote(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::PromoteNode, WholeCluster)?;
    let id = input.number("id").unwrap_or(0);
    session.admin().nodes.promote_node(&call, id).await?;
    Ok(Flash::new(format!("{} is a voter.", node_name(id))).redirect("/cluster"))
}

/// `POST /cluster/snapshot`.
pub(crate) async fn take_snapshot(session: Session) -> Result<Response, PageError> {
    let call = session.call(op::TakeSnapshot, WholeCluster)?;
    let snapshot = session.admin().nodes.take_snapshot(&call).await?;
    let index = format::count(snapshot.index);
    let size = format::bytes(snapshot.bytes);
    Ok(Flash::new(format!("Snapshot taken at revision {index} ({size}).")).redirect("/cluster"))
}

/// `GET /cluster/nodes/{id}/remove`.
pub(crate) async fn confirm_removal(session: Session, Path(id): Path<u64>) -> Result<Response, PageError> {
    session.require(op::RemoveNode)?;
    session.admin().node_status(id)?;
    Ok(removal_page(&session, id, &FormErrors::default()))
}

fn removal_page(session: &Session, id: u64, errors: &FormErrors) -> Response {
    let remaining = session.admin().voters_without(id);
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &html! {
            strong { (node_name(id)) " is removed permanently. " }
            "Its id cannot be used again. The cluster then has " (format::count_of(remaining.voters as u64, "voter")) ", of which "
            (remaining.answering) " respond now, and can lose " (remaining.spare) "."
        }, None))
        form.form method="post" action={ "/cluster/nodes/" (id) "/remove" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Remove").disabled(session.why_disabled(op::RemoveNode))) (link("/cluster", "Cancel")) }
        }
    };
    let title = format!("Remove {}?", node_name(id));
    session.page(
        DashboardPage::new(Section::Cluster, &title, body)
            .breadcrumbs([("/cluster", "Cluster")])
            .refused(!errors.is_empty()),
    )
}

/// `POST /cluster/nodes/{id}/remove`.
pub(crate) async fn remove(session: Session, Path(id): Path<u64>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::RemoveNode, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(removal_page(&session, id, &errors));
    }
    match session.admin().nodes.remove_node(&call, id).await {
        Ok(_) => Ok(Flash::new(format!("{} is removed.", node_name(id))).redirect("/cluster")),
        Err(AdminError::Precondition(why)) => Ok(removal_page(&session, id, &FormErrors::general(why))),
        Err(error) => Err(error.into()),
    }
}
