//! The steps through which a topic goes, each with the first of its rules.

use maud::{Markup, html};
use portcullis_model::auth::{AclRule, PermissionSource, RuleSetKind};
use portcullis_server::admin::{AdminError, AppliedRule, AppliedRules, Call, op};
use portcullis_store::UserSet;

use super::members::member_counts;
use super::shown::{action_link, chain_rules_url, heading, stored_rule};
use super::sources;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::rules::groups::RuleSetQuery;
use crate::ui::format;
use crate::urls;
use crate::web::request::Session;

const SHOWN_SETS: usize = 5;
const SHOWN_RULES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Own,
    Names,
    Groups,
    Namespaces,
    Sources,
    Chain,
    NoMatch,
}

/// How far a checked topic has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Passed,
    Decides,
    NotReached,
}

impl Step {
    pub(super) const fn of(row: &AppliedRule) -> Self {
        match row.source {
            PermissionSource::ClientRule => Self::Own,
            PermissionSource::NameRule => Self::Names,
            PermissionSource::GroupRule => Self::Groups,
            PermissionSource::NamespaceRule => Self::Namespaces,
            PermissionSource::RuleSource => Self::Sources,
            PermissionSource::ChainRule => Self::Chain,
            _ => Self::NoMatch,
        }
    }

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Own => "Own rules",
            Self::Names => "Rules of names",
            Self::Groups => "Groups",
            Self::Namespaces => "Rules of namespaces",
            Self::Sources => "Rule sources",
            Self::Chain => "Rules of the chain",
            Self::NoMatch => "No match",
        }
    }

    /// Without a check, no step is marked.
    pub(super) fn progress(self, checked: Option<&AppliedRules>, steps: &[Self]) -> Progress {
        let Some(checked) = checked else {
            return Progress::Passed;
        };
        let Some(at) = checked.rows.iter().position(|row| row.decides) else {
            return Progress::NotReached;
        };
        let (passed, rest) = checked.rows.split_at(at);
        let deciding = rest.first().map(Self::of);
        let is_of_step = |row: &AppliedRule| Self::of(row) == self;
        let comes_earlier = steps
            .iter()
            .take_while(|step| Some(**step) != deciding)
            .any(|step| *step == self);
        if deciding == Some(self) {
            Progress::Decides
        } else if passed.iter().any(is_of_step) || comes_earlier && !rest.iter().any(is_of_step) {
            // Sources can stand on both sides of the stored rules, so the rows know the order better than the steps.
            Progress::Passed
        } else {
            Progress::NotReached
        }
    }
}

/// The rules of one group, name or namespace.
struct ShownSet {
    kind: RuleSetKind,
    name: String,
    acl: Vec<AclRule>,
}

pub(super) struct StepList<'a> {
    pub(super) session: &'a Session,
    pub(super) call: &'a Call<op::ListRuleSets>,
    pub(super) namespace: &'a str,
    pub(super) sources: &'a [AuthenticatorDetails],
    pub(super) checked: Option<&'a AppliedRules>,
}

impl StepList<'_> {
    fn chain(&self) -> &str {
        self.call.target().name()
    }

    fn deciding(&self, step: Step) -> Option<&AppliedRule> {
        self.checked?
            .rows
            .iter()
            .find(|row| row.decides && Step::of(row) == step)
    }

    fn set_query(&self, kind: RuleSetKind, name: &str) -> RuleSetQuery {
        RuleSetQuery::of(self.chain(), self.namespace, kind, name)
    }

    /// The numbered steps that this operator sees.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = vec![Step::Own, Step::Names, Step::Groups];
        if !self.namespace.is_empty()
            || self
                .session
                .admin()
                .rules
                .list_namespace_rule_sets(self.call, 0)
                .total_size
                > 0
        {
            steps.push(Step::Namespaces);
        }
        steps.push(Step::Chain);
        if self.session.may(op::ListAuthenticators) {
            let at = match sources::place_of_stored_rules(self.sources) {
                None => steps.len() - 1,
                Some(0) => steps.len(),
                Some(_) => 1,
            };
            steps.insert(at, Step::Sources);
        }
        steps
    }

    pub(super) fn render(&self, steps: &[Step]) -> Result<Markup, AdminError> {
        Ok(html! {
            ol.rule-steps role="list" {
                @for (number, step) in (1..).zip(steps.iter().chain([&Step::NoMatch])) {
                    @let progress = step.progress(self.checked, steps);
                    li.deciding[progress == Progress::Decides].unreached[progress == Progress::NotReached] {
                        span.place aria-hidden="true" { @if *step == Step::NoMatch { "✕" } @else { (number) } }
                        div { (self.content(*step)?) }
                    }
                }
            }
        })
    }

    fn content(&self, step: Step) -> Result<Markup, AdminError> {
        let why_disabled = self.session.why_disabled(op::SetRuleSets);
        let add = |kind, label| action_link(&self.set_query(kind, "").page_url(), label, why_disabled);
        Ok(match step {
            Step::Own => self.own_rules(),
            Step::Names => html! {
                (heading(step.title(), "For one client ID, then for one username.", &add(RuleSetKind::Username, "Add name")))
                (self.sets(step, &[RuleSetKind::ClientId, RuleSetKind::Username])?)
            },
            Step::Groups => html! {
                (heading(step.title(), "In the order in which the user has them.", &add(RuleSetKind::Group, "Add group")))
                (self.sets(step, &[RuleSetKind::Group])?)
                (self.groups_without_rules()?)
            },
            Step::Namespaces if self.namespace.is_empty() => self.all_namespaces(),
            Step::Namespaces => html! {
                (heading(step.title(), "For every client of this tenant.", &add(RuleSetKind::Namespace, "Edit the tenant’s rules")))
                (self.sets(step, &[RuleSetKind::Namespace])?)
            },
            Step::Sources => sources::step(self.session, self.chain(), self.sources, self.deciding(step)),
            Step::Chain => self.chain_rules()?,
            Step::NoMatch => {
                let allows = self
                    .session
                    .admin()
                    .applied_rules
                    .chain_rules_for_tenant(self.call)
                    .allows_no_match;
                let title = if allows {
                    "No match → allowed"
                } else {
                    "No match → denied"
                };
                heading(
                    title,
                    "",
                    &html! { @if self.session.may(op::GetRules) { (self.chain_link("Change")) } },
                )
            }
        })
    }

    fn own_rules(&self) -> Markup {
        let counts = member_counts(self.session, self.chain(), self.namespace, UserSet::WithOwnRules);
        let users = html! {
            @for database in &counts {
                a href=(urls::with(&urls::of_owner(&database.owner, "/users"), &[("rules", "own")])) {
                    (format::count_of(database.members, "user"))
                    @if counts.len() > 1 { " in " (database.name()) }
                }
            }
        };
        let user = self.checked.and_then(|checked| checked.user.as_ref());
        html! {
            (heading(Step::Own.title(), "Those of the user, or from its token or backend.", &users))
            @if let (Some(row), Some(user)) = (self.deciding(Step::Own), user) {
                div.rule-set {
                    a href=(urls::user(&user.owner(), &user.user_id, "")) { (user.user_id) }
                    (marked(&super::shown::applied_rule(row), true))
                }
            }
        }
    }

    fn sets(&self, step: Step, kinds: &[RuleSetKind]) -> Result<Markup, AdminError> {
        let admin = self.session.admin();
        let mut sets = Vec::new();
        let mut more = Vec::new();
        for &kind in kinds {
            let list = admin
                .rules
                .list_rule_sets(self.call, self.namespace, kind, SHOWN_SETS as i32, "")?;
            let room = SHOWN_SETS - sets.len();
            if list.total_size > room as u64 {
                let label = format!("Show all {}", format::count_of(list.total_size, kind.noun()));
                more.push(action_link(&self.set_query(kind, "").list_url(), &label, None));
            }
            for (name, set) in list.page.items.into_iter().take(room) {
                let name = if kind == RuleSetKind::Namespace {
                    self.namespace.to_owned()
                } else {
                    name
                };
                sets.push(ShownSet {
                    kind,
                    name,
                    acl: set.acl,
                });
            }
        }

        let deciding = self.deciding(step);
        if let Some(row) = deciding
            && let Some(kind) = row.kind
            && !sets.iter().any(|set| set.kind == kind && set.name == row.name)
            && let Ok(set) = admin.rules.get_rule_set(self.call, self.namespace, kind, &row.name)
        {
            sets.push(ShownSet {
                kind,
                name: row.name.clone(),
                acl: set.acl,
            });
        }
        Ok(html! {
            @if step == Step::Groups && !sets.is_empty() {
                div.rule-set.titles.small aria-hidden="true" { span { "Group" } span { "Rules" } span.num { "Members" } }
            }
            @for set in &sets { (self.set_row(set, deciding)) }
            @if !more.is_empty() { div.actions.all-sets { @for link in more { (link) } } }
        })
    }

    fn groups_without_rules(&self) -> Result<Markup, AdminError> {
        let groups = self
            .session
            .admin()
            .applied_rules
            .groups_without_rules(self.call, self.namespace)?;
        Ok(html! {
            @for (name, members) in groups.iter().take(SHOWN_SETS) {
                div.rule-set {
                    a href=(self.set_query(RuleSetKind::Group, name).page_url()) { (name) }
                    div.deny { "No rules" }
                    span.num { (format::count(*members)) span.unit { @if *members == 1 { " member" } @else { " members" } } }
                }
            }
            @if groups.len() > SHOWN_SETS {
                div.actions.all-sets { (action_link(&self.set_query(RuleSetKind::Group, "").list_url(), "More groups without rules", None)) }
            }
        })
    }

    fn set_row(&self, set: &ShownSet, deciding: Option<&AppliedRule>) -> Markup {
        let url = self.set_query(set.kind, &set.name).page_url();
        let deciding = deciding.filter(|row| row.kind == Some(set.kind) && row.name == set.name);
        html! {
            div.rule-set {
                a href=(url) { (set.name) }
                (first_rules(&set.acl, deciding, &url))
                @match set.kind {
                    RuleSetKind::Group => span.num {
                        @let members = super::members::count(self.session, self.chain(), self.namespace, &set.name);
                        (format::count(members)) span.unit { @if members == 1 { " member" } @else { " members" } }
                    },
                    RuleSetKind::ClientId => span.num.muted { "Client ID" },
                    RuleSetKind::Username => span.num.muted { "Username" },
                    RuleSetKind::Namespace => {},
                }
            }
        }
    }

    fn all_namespaces(&self) -> Markup {
        let list = self
            .session
            .admin()
            .rules
            .list_namespace_rule_sets(self.call, SHOWN_SETS);
        let all = action_link("/namespaces", "All namespaces", None);
        html! {
            (heading(Step::Namespaces.title(), "For every client of one tenant.", &all))
            @for (name, set) in list.page.items {
                (self.set_row(&ShownSet { kind: RuleSetKind::Namespace, name, acl: set.acl }, None))
            }
        }
    }

    fn chain_link(&self, label: &str) -> Markup {
        action_link(
            &chain_rules_url(self.chain()),
            label,
            self.session.why_disabled(op::UpdateRules),
        )
    }

    fn chain_rules(&self) -> Result<Markup, AdminError> {
        let title = Step::Chain.title();
        if !self.session.may(op::GetRules) {
            let rules = self.session.admin().applied_rules.chain_rules_for_tenant(self.call).acl;
            let which = if rules.is_empty() {
                "None allows your devices a topic."
            } else {
                "These allow your devices topics."
            };
            return Ok(html! {
                (heading(title, &format!("Set by the operators of the cluster. {which}"), &html! {}))
                @if !rules.is_empty() {
                    div.rule-set { span.muted { (self.chain()) } div { @for rule in &rules { (marked(&stored_rule(rule), false)) } } }
                }
            });
        }
        let rules = self.session.admin().chain_rules(self.chain())?;
        Ok(html! {
            (heading(title, "For every client.", &self.chain_link("Edit rules")))
            @if !rules.acl.is_empty() {
                div.rule-set {
                    span.muted { (self.chain()) }
                    (first_rules(&rules.acl, self.deciding(Step::Chain), &chain_rules_url(self.chain())))
                }
            }
        })
    }
}

/// The deciding rule is shown also if it is not among the first.
fn first_rules(acl: &[AclRule], deciding: Option<&AppliedRule>, url: &str) -> Markup {
    html! {
        div {
            @for (number, rule) in (1..).zip(acl) {
                @let decides = deciding.is_some_and(|row| row.number as usize == number);
                @if number <= SHOWN_RULES || decides { (marked(&stored_rule(rule), decides)) }
            }
            @if acl.len() > SHOWN_RULES { a href=(url) { "Show all " (format::count(acl.len() as u64)) " rules" } }
        }
    }
}

fn marked(rule: &Markup, decides: bool) -> Markup {
    html! { div.rule-line.decides[decides] { (rule) @if decides { " " span.mark { "Decides" } } } }
}
