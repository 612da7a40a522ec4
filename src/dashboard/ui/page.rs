//! The frame of every page: header, navigation, cluster banners and messages.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};
use portcullis_model::text::non_empty;
use portcullis_server::admin::op;

use super::navigation::{Section, sidebar};
use super::{Button, NamedUrl, Tone, banner, hidden, icon, link};
use crate::nodes::cluster_health;
use crate::nodes::cluster_health::HealthWords as _;
use crate::web::flash::Flash;
use crate::web::request::{OFF, RequestContext, Session};
use crate::web::{cookies, flash, time_zone};

/// Content of a page.
pub(crate) struct DashboardPage<'a> {
    section: Section,
    title: &'a str,
    /// One sentence under the title.
    lead: Markup,
    /// An icon before the title.
    title_icon: Markup,
    /// A menu behind the title.
    title_menu: Markup,
    breadcrumbs: Vec<NamedUrl>,
    /// Buttons next to the title.
    actions: Markup,
    /// A message about the last request. It takes no space, so that no control moves.
    notice: Markup,
    body: Markup,
    /// The topic of the live updates.
    topic: String,
    /// A hash of the data that the controls depend on. The script compares it with that of each live update.
    state_hash: u64,
    /// Whether a form was refused.
    is_refused: bool,
    /// A script that only this page needs.
    script: Option<&'static str>,
}

impl<'a> DashboardPage<'a> {
    pub(crate) fn new(section: Section, title: &'a str, body: Markup) -> Self {
        Self {
            section,
            title,
            lead: html! {},
            title_icon: html! {},
            title_menu: html! {},
            breadcrumbs: Vec::new(),
            actions: html! {},
            notice: html! {},
            body,
            topic: "health".to_owned(),
            state_hash: 0,
            is_refused: false,
            script: None,
        }
    }

    pub(crate) fn lead(mut self, lead: Markup) -> Self {
        self.lead = lead;
        self
    }

    pub(crate) fn breadcrumbs<U: Into<String>, N: Into<String>>(
        mut self,
        breadcrumbs: impl IntoIterator<Item = (U, N)>,
    ) -> Self {
        let breadcrumbs = breadcrumbs.into_iter();
        self.breadcrumbs = breadcrumbs
            .map(|(url, name)| NamedUrl {
                url: url.into(),
                name: name.into(),
            })
            .collect();
        self
    }

    pub(crate) fn title_icon(mut self, icon: Markup) -> Self {
        self.title_icon = icon;
        self
    }

    pub(crate) fn title_menu(mut self, menu: Markup) -> Self {
        self.title_menu = menu;
        self
    }

    pub(crate) fn actions(mut self, actions: Markup) -> Self {
        self.actions = actions;
        self
    }

    pub(crate) fn notice(mut self, notice: Markup) -> Self {
        self.notice = notice;
        self
    }

    pub(crate) fn script(mut self, name: &'static str) -> Self {
        self.script = Some(name);
        self
    }

    /// Keeps the page up to date.
    pub(crate) fn live(mut self, topic: impl Into<String>, state_hash: u64) -> Self {
        self.topic = topic.into();
        self.state_hash = state_hash;
        self
    }

    /// Marks the response of a refused form: with status 422 and `Error:` in the window title.
    pub(crate) fn refused(mut self, is_refused: bool) -> Self {
        self.is_refused = is_refused;
        self
    }
}

impl Session {
    /// Renders the page with its frame.
    pub(crate) fn page(&self, page: DashboardPage<'_>) -> Response {
        let body = html! {
            a.skip href="#main" { "Skip to content" }
            div.shell.viewer[!self.may(op::UpdateUser)] {
                (sidebar(self, page.section))
                main id="main" {
                    (breadcrumbs(&page.breadcrumbs))
                    div.notices {
                        (flash_banner(self))
                        (page.notice)
                        (cluster_health::deleted_banner(None))
                        (outdated_banner(&self.context.page_url))
                    }
                    @if self.may(op::ViewCluster) { (cluster_health::banners(&self.health)) }
                    div.head {
                        div.tight { div.title { (page.title_icon) h1 tabindex="-1" { (page.title) } (page.title_menu) } div.lead { (page.lead) } }
                        div.actions { (page.actions) }
                    }
                    (page.body)
                }
            }
            div.unseen id="spoken" role="status" {}
        };

        let error = if page.is_refused { "Error: " } else { "" };
        let title = format!(
            "{error}{} – {}",
            page.title,
            self.context.app.cluster_name(&self.health.cluster_id)
        );
        let live = LiveData {
            topic: &page.topic,
            state_hash: page.state_hash,
            is_writable: self.health.why_read_only().is_none(),
        };
        let document = document(
            &self.context,
            &title,
            self.may(op::ViewCluster).then_some(live),
            page.script,
            &body,
        );
        if page.is_refused {
            (StatusCode::UNPROCESSABLE_ENTITY, document).into_response()
        } else {
            document
        }
    }
}

/// Renders a sign-in page or an error page.
pub(crate) fn page_without_navigation(context: &RequestContext, title: &str, body: Markup) -> Response {
    let body = html! {
        main.alone id="main" {
            (icon("logo"))
            h1 { (title) }
            (body)
        }
    };
    document(context, title, None, None, &body)
}

/// What the page's script compares with live updates.
struct LiveData<'a> {
    topic: &'a str,
    state_hash: u64,
    is_writable: bool,
}

fn document(
    context: &RequestContext,
    title: &str,
    live: Option<LiveData<'_>>,
    script: Option<&str>,
    body: &Markup,
) -> Response {
    let assets = &context.app.assets;
    let live = live.as_ref();
    let page = html! {
        (DOCTYPE)
        html lang="en" data-theme=(context.theme.as_str()) data-zone=(time_zone::name()) data-build=(assets.build())
            data-base=[non_empty(context.app.settings.base_path())] data-keys=[(!context.has_shortcuts).then_some(OFF)] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                link rel="icon" href=(assets.url("mark.svg"));
                link rel="stylesheet" href=(assets.url("portcullis.css"));
                // Runs before the first paint, so that nothing moves.
                script type="module" blocking="render" src=(assets.url("page.mjs")) {}
                @if let Some(name) = script { script type="module" blocking="render" src=(assets.url(name)) {} }
            }
            body data-live=[live.map(|live| live.topic)] data-state=[live.map(|live| live.state_hash)]
                data-writable=[live.map(|live| live.is_writable)] data-answer[context.is_form_submission] { (body) }
        }
    };
    let mut headers = HeaderMap::new();
    if context.flash.is_some() {
        cookies::delete(&mut headers, flash::COOKIE);
    }
    let content_type = [(CONTENT_TYPE, "text/html; charset=utf-8")];
    (headers, content_type, context.app.finish_html(page)).into_response()
}

fn breadcrumbs(parents: &[NamedUrl]) -> Markup {
    html! { @if !parents.is_empty() { nav.crumbs aria-label="Breadcrumb" { @for NamedUrl { url, name } in parents { a href=(url) { (name) } } } } }
}

/// The page's script shows this banner if it must not reload the page.
fn outdated_banner(page_url: &str) -> Markup {
    let text = html! { "This page is out of date." };
    html! { div id="changed" hidden { (banner(Tone::Warn, &text, Some(link(page_url, "Reload")))) } }
}

fn flash_banner(session: &Session) -> Markup {
    let Some(Flash { text, undo, is_warning }) = &session.context.flash else {
        return html! {};
    };
    let tone = if *is_warning { Tone::Warn } else { Tone::Ok };
    let actions = html! {
        div.actions {
            @if let Some(undo) = undo {
                form method="post" action=(undo.action) {
                    @for (name, value) in &undo.fields { (hidden(name, value)) }
                    (Button::new("Undo").disabled(session.why_disabled(op::RestoreUser)))
                }
            }
            // Without scripts, a link to the same page closes the message.
            a.button.square href=(session.context.page_url) aria-label="Close" { (icon("close")) }
        }
    };
    html! { div data-said { (banner(tone, &html! { (text) }, Some(actions))) } }
}
