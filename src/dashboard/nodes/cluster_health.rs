//! Banners on every page about problems of the cluster.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_server::admin::ClusterHealth;

use crate::app_state::AppState;
use crate::sites::own_copy;
use crate::ui::{Tone, banner, format, link, node_name, pill};
use crate::urls;

/// Older data causes a banner.
const MAX_STALENESS: Duration = Duration::from_secs(5);

/// What pages say about the health of the cluster.
pub(crate) trait HealthWords {
    /// The state of the quorum: `Quorum 3 of 3 can lose 1 node`.
    fn quorum_line(&self) -> Markup;

    /// Why nothing can be changed on this node.
    fn why_read_only(&self) -> Option<&'static str>;
}

impl HealthWords for ClusterHealth {
    fn quorum_line(&self) -> Markup {
        let spare = self.quorum.can_lose();
        let (tone, note) = if !self.has_quorum() {
            (Tone::Error, "read-only here".to_owned())
        } else if spare == 0 {
            (Tone::Warn, "can lose no node".to_owned())
        } else {
            (Tone::Ok, format!("can lose {}", format::count_of(spare as u64, "node")))
        };
        html! { (pill(tone, &format!("Quorum {} of {}", self.quorum.answering, self.quorum.voters))) " " span.muted { (note) } }
    }

    fn why_read_only(&self) -> Option<&'static str> {
        if self.cluster_id.is_empty() {
            Some("There is no cluster yet.")
        } else if !self.has_quorum() || self.leader == 0 {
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
    if !health.has_quorum() {
        let text = html! {
            strong { "This node (" (node) ") cannot reach a majority of the cluster. " }
            (health.quorum.answering) " of " (health.quorum.voters) " nodes respond. "
            @if health.refuses_logins { "This node decides no logins, because its data is too old. " }
            @else { "Logins continue with the data of this node, until it is too old. " }
            "Nothing can be changed here, so try the dashboard of another node."
        };
        return html! { (banner(Tone::Error, &text, Some(link("/cluster", "Cluster")))) (staleness(health)) };
    }
    if health.leader == 0 {
        return warning("The cluster is electing a leader. Changes have to wait.");
    }
    if health.staleness.is_some_and(|age| age < MAX_STALENESS) {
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
        }
    }
}

/// The mark beside *Cluster* in the menu.
pub(crate) fn nodes_down(app: &AppState) -> Markup {
    let count = app.history().nodes_down;
    if count > 0 && app.admin.list_nodes().is_cut_off {
        return html! { span.small id="nodes-down" { (pill(Tone::Error, "cut off")) } };
    }
    down_mark("nodes-down", count)
}

/// The mark beside *Authenticators* in the menu.
pub(crate) fn backends_down(app: &AppState) -> Markup {
    down_mark("down", app.history().backends_down)
}

fn down_mark(id: &str, count: usize) -> Markup {
    html! { span.small id=(id) { @if count > 0 { (pill(Tone::Error, &count.to_string())) span.unseen { " down" } } } }
}

#[cfg(test)]
mod tests {
    use portcullis_server::admin::Quorum;

    use super::{ClusterHealth, Duration, HealthWords as _, banners, deleted_banner};

    #[test]
    fn a_node_that_refuses_logins_does_not_say_that_they_continue() {
        let mut stale = ClusterHealth {
            staleness: Some(Duration::from_secs(600)),
            refuses_logins: true,
            ..healthy()
        };
        stale.quorum.answering = 1;
        let shown = banners(&stale).into_string();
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
            quorum: Quorum {
                voters: 3,
                answering: 3,
            },
            staleness: Some(Duration::from_millis(100)),
            refuses_logins: false,
            open_chains: Vec::new(),
            closed_chains: Vec::new(),
            copy: None,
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
        let lost = ClusterHealth {
            quorum: Quorum {
                voters: 3,
                answering: 1,
            },
            staleness: Some(Duration::from_secs(90)),
            ..healthy()
        };
        let shown = banners(&lost).into_string();
        assert!(
            shown.contains("cannot reach a majority") && shown.contains("can be 1 min old"),
            "{shown}"
        );
        assert!(lost.why_read_only().is_some());
    }

    #[test]
    fn the_alert_does_not_change_every_second() {
        let alert = |answering, seconds| {
            let staleness = Some(Duration::from_secs(seconds));
            let shown = banners(&ClusterHealth {
                quorum: Quorum { voters: 3, answering },
                staleness,
                ..healthy()
            })
            .into_string();
            shown.split_once("<p ").unwrap().0.to_owned()
        };
        for answering in [1, 3] {
            assert_eq!(alert(answering, 7), alert(answering, 8));
        }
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
