//! Banners on every page about problems of the cluster.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::NodeVerdict;
use portcullis_client::pb::v1::node_verdict::State;
use portcullis_server::admin::ClusterHealth;

use crate::app_state::AppState;
use crate::sites::own_copy;
use crate::ui::{StatusText, Tone, banner, format, link, node_name, pill};
use crate::urls;

/// A banner moves the page, so it waits until the data of a stale node is this old.
const BANNER_DELAY: Duration = Duration::from_secs(5);

/// The colour of a verdict, and its name.
pub(crate) fn verdict_label(verdict: &NodeVerdict) -> StatusText {
    match verdict.state() {
        State::Serving => StatusText::new(Tone::Ok, "Healthy"),
        State::Stale => StatusText::new(Tone::Error, "Old data"),
        State::NotServing => StatusText::new(Tone::Error, "Not ready"),
        State::Unknown | State::Unspecified => StatusText::new(Tone::Warn, "Unknown"),
    }
}

/// The line below the name of a verdict.
pub(crate) fn verdict_details(verdict: &NodeVerdict) -> String {
    let reason = &verdict.reason;
    match (verdict.state(), verdict.until) {
        (State::Stale, Some(until)) => format!("Answers logins until {}: {reason}", format::date_time(millis(until))),
        (State::Unknown, _) => format!("No answer: {reason}"),
        _ => reason.clone(),
    }
}

/// What a node does, in a few words after its name. Returns `None` if it serves.
pub(crate) fn verdict_phrase(verdict: &NodeVerdict) -> Option<&'static str> {
    match verdict.state() {
        State::Serving => None,
        State::Stale => Some("answers logins from old data"),
        State::NotServing => Some("is not ready"),
        State::Unknown | State::Unspecified => Some("does not answer"),
    }
}

/// What pages say about the health of the cluster.
pub(crate) trait HealthWords {
    /// The state of the quorum: `Quorum 3 of 3 can lose 1 node`.
    fn quorum_line(&self) -> Markup;

    /// Why nothing can be changed on this node.
    fn why_read_only(&self) -> Option<&'static str>;
}

impl HealthWords for ClusterHealth {
    fn quorum_line(&self) -> Markup {
        if self.is_cut_off {
            // The other nodes may have one, so a count would mislead.
            return html! { (pill(Tone::Error, "No quorum")) " " span.muted { "read-only here" } };
        }
        let spare = self.voters.spare;
        let (tone, note) = if self.why_read_only().is_some() {
            (Tone::Error, "read-only here".to_owned())
        } else if spare == 0 {
            (Tone::Warn, "can lose no node".to_owned())
        } else {
            (Tone::Ok, format!("can lose {}", format::count_of(spare as u64, "node")))
        };
        html! { (pill(tone, &format!("Quorum {} of {}", self.voters.working, self.voters.voters))) " " span.muted { (note) } }
    }

    fn why_read_only(&self) -> Option<&'static str> {
        if self.cluster_id.is_empty() {
            Some("There is no cluster yet.")
        } else if self.is_cut_off || self.leader == 0 {
            // An open page keeps this reason while an election turns into a lost quorum. Its banner says which it is.
            Some("This node has no leader, so it cannot make changes.")
        } else {
            None
        }
    }
}

/// The element is always on the page, so that live updates can fill it.
pub(crate) fn banners(health: &ClusterHealth) -> Markup {
    let cluster = html! { (cluster_banner(health)) @if let Some(copy) = &health.copy { (own_copy::notice(copy)) } };
    let is_hidden = cluster.0.is_empty() && health.open_chains.is_empty() && health.closed_chains.is_empty();
    html! {
        div.stack id="health" hidden[is_hidden] {
            (cluster)
            @for chain in &health.open_chains {
                (banner(Tone::Error, &html! {
                    "Chain " code { (chain) } " allows every client: it has no enabled authenticator."
                }, Some(link("/authenticators", "Authenticators"))))
            }
            @for chain in &health.closed_chains {
                (banner(Tone::Warn, &html! {
                    "Chain " code { (chain) } " denies every client: it has no enabled authenticator."
                }, Some(link(&urls::chain(chain), "Authenticators"))))
            }
        }
    }
}

/// Says that the authenticator or import of the page no longer exists. The element is always on the page, like the one above.
pub(crate) fn deleted_banner(text: Option<&str>) -> Markup {
    html! {
        div id="gone" hidden[text.is_none()] {
            @if let Some(text) = text { (banner(Tone::Warn, &html! { (text) " This page shows its last state." }, None)) }
        }
    }
}

fn cluster_banner(health: &ClusterHealth) -> Markup {
    let node = node_name(health.node);
    let warning = |text: &str| banner(Tone::Warn, &html! { (text) }, None);
    if health.cluster_id.is_empty() {
        return warning("This node belongs to no cluster yet.");
    }
    let is_stale = health.verdict.state() == State::Stale;
    if health.is_cut_off {
        let missing = if health.leader == 0 {
            "a majority of the cluster"
        } else {
            "the leader"
        };
        let text = html! {
            strong { "This node (" (node) ") cannot reach " (missing) ". " }
            (health.voters.answering) " of " (health.voters.voters) " nodes respond. "
            @if is_stale { "Logins continue with the data of this node, until it is too old. " }
            @else { "This node decides no logins. " }
            "Nothing can be changed here, so try the dashboard of another node."
        };
        return html! { (banner(Tone::Error, &text, Some(link("/cluster", "Cluster")))) (staleness(health)) };
    }
    if health.leader == 0 {
        return warning("The cluster is electing a leader. Changes have to wait.");
    }
    if health.verdict.is_serving() || health.staleness.is_some_and(|age| age < BANNER_DELAY) {
        return html! {};
    }
    html! { (warning(&format!("The data on {node} can be out of date."))) (staleness(health)) }
}

/// The age of the data stands outside the banner: screen readers read a banner again whenever its text changes, and the age changes every second.
fn staleness(health: &ClusterHealth) -> Markup {
    html! {
        p.small.muted {
            @match health.staleness {
                Some(age) => { "Its data can be " (format::rounded(age)) " old." }
                None => { "The age of its data is unknown." }
            }
            @if let Some(until) = health.verdict.until { " It answers logins until " (format::date_time(millis(until))) "." }
        }
    }
}

/// The mark beside *Cluster* in the menu.
pub(crate) fn nodes_down(app: &AppState) -> Markup {
    let count = app.history().nodes_down;
    if count > 0 && app.admin.list_nodes().is_cut_off {
        return html! { span.small id="nodes-down" { (pill(Tone::Error, "cut off")) } };
    }
    mark("nodes-down", count, "to check")
}

/// The mark beside *Authenticators* in the menu.
pub(crate) fn backends_down(app: &AppState) -> Markup {
    mark("down", app.history().backends_down, "down")
}

fn mark(id: &str, count: usize, meaning: &str) -> Markup {
    html! { span.small id=(id) { @if count > 0 { (pill(Tone::Error, &count.to_string())) span.unseen { " " (meaning) } } } }
}

#[cfg(test)]
mod tests {
    use portcullis_cluster::VoterCount;
    use portcullis_model::auth::Timestamp;

    use super::{ClusterHealth, Duration, HealthWords as _, NodeVerdict, banners, deleted_banner};

    #[test]
    fn a_node_that_refuses_logins_does_not_say_that_they_continue() {
        let refusing = ClusterHealth {
            verdict: NodeVerdict::not_serving(String::new()),
            ..cut_off(600)
        };
        let shown = banners(&refusing).into_string();
        assert!(
            shown.contains("decides no logins") && !shown.contains("continue"),
            "{shown}"
        );
    }

    fn healthy() -> ClusterHealth {
        ClusterHealth {
            node: 2,
            cluster_id: "c".into(),
            leader: 1,
            voters: VoterCount {
                voters: 3,
                answering: 3,
                working: 3,
                spare: 1,
            },
            verdict: NodeVerdict::serving(),
            staleness: Some(Duration::from_millis(100)),
            ..ClusterHealth::default()
        }
    }

    fn stale(seconds: u64) -> ClusterHealth {
        ClusterHealth {
            verdict: NodeVerdict::stale(String::new(), Timestamp(300_000)),
            staleness: Some(Duration::from_secs(seconds)),
            ..healthy()
        }
    }

    fn cut_off(seconds: u64) -> ClusterHealth {
        ClusterHealth {
            is_cut_off: true,
            leader: 0,
            ..stale(seconds)
        }
    }

    #[test]
    fn a_healthy_cluster_has_no_banner() {
        let shown = banners(&healthy()).into_string();
        assert_eq!(shown, "<div class=\"stack\" id=\"health\" hidden></div>");
        assert_eq!(healthy().why_read_only(), None);
    }

    #[test]
    fn a_node_without_a_quorum_says_so_and_cannot_write() {
        let lost = cut_off(90);
        let shown = banners(&lost).into_string();
        for text in ["cannot reach a majority", "can be 1 min old", "logins until 1970-01-01"] {
            assert!(shown.contains(text), "{shown}");
        }
        assert!(lost.why_read_only().is_some());
    }

    #[test]
    fn the_alert_does_not_change_every_second() {
        let alert = |health| banners(&health).into_string().split_once("<p ").unwrap().0.to_owned();
        assert_eq!(alert(cut_off(7)), alert(cut_off(8)));
        assert_eq!(alert(stale(7)), alert(stale(8)));
    }

    #[test]
    fn an_election_has_a_banner() {
        let electing = ClusterHealth { leader: 0, ..healthy() };
        assert!(banners(&electing).into_string().contains("electing a leader"));
    }

    #[test]
    fn a_chain_that_allows_every_client_is_an_alert() {
        let open = ClusterHealth {
            open_chains: vec!["global".into()],
            ..healthy()
        };
        let shown = banners(&open).into_string();
        assert!(
            shown.contains("Chain <code>global</code> allows") && shown.contains("role=\"alert\""),
            "{shown}"
        );
    }

    #[test]
    fn a_chain_that_denies_every_client_has_a_banner() {
        let closed = ClusterHealth {
            closed_chains: vec!["tcp:own".into()],
            ..healthy()
        };
        let shown = banners(&closed).into_string();
        assert!(
            shown.contains("Chain <code>tcp:own</code> denies every client") && !shown.contains("health\" hidden"),
            "{shown}"
        );
    }

    #[test]
    fn a_page_of_a_deleted_authenticator_says_so() {
        assert_eq!(deleted_banner(None).into_string(), "<div id=\"gone\" hidden></div>");
        let shown = deleted_banner(Some("It is deleted.")).into_string();
        assert!(
            shown.starts_with("<div id=\"gone\"><div") && shown.contains("It is deleted."),
            "{shown}"
        );
    }
}
