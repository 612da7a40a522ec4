//! Converts one of EMQX's rules, from `acl.conf` or from a table.

use anyhow::{Context as _, bail};
use portcullis_model::auth::{AclRule, NameKind, RuleAction, RulePermission};

use super::condition::{SelectedClients, Who};
use super::term::Term;
use crate::migrate::rules::{TopicSyntax, convert};

/// The limit for the names of one rule times its topics.
const MAX_COMBINATIONS: usize = 100_000;

/// The number of QoS levels in MQTT.
const QOS_LEVELS: usize = 3;

#[derive(Clone)]
pub(super) struct EmqxRule {
    pub(super) who: Who,
    pub(super) acl: AclRule,
    /// The rule also covers the topics that begin with `$`, although `acl` has only `#`.
    pub(super) has_all_topics: bool,
}

impl EmqxRule {
    pub(super) fn deny_everything() -> Self {
        Self {
            who: Who::AllClients,
            acl: AclRule::new(RulePermission::Deny, RuleAction::All, "#"),
            has_all_topics: true,
        }
    }

    pub(super) fn is_for_all_clients(&self) -> bool {
        self.who == Who::AllClients
    }

    /// Whether no later rule can match, as after `{allow, all}`.
    pub(super) fn decides_everything(&self) -> bool {
        let unconditional = AclRule::new(self.acl.permission.clone(), RuleAction::All, "#");
        self.is_for_all_clients() && self.has_all_topics && self.acl == unconditional
    }

    pub(super) fn denies_a_username(&self) -> bool {
        !self.acl.allows() && self.who.owner().is_some_and(|owner| owner.kind == NameKind::Username)
    }
}

/// Converts a rule of a table. The operator cannot edit an archive, so an odd rule is listed and stops nothing.
pub(super) fn convert_stored_rule(term: &Term, place: &str, losses: &mut Vec<String>) -> Vec<EmqxRule> {
    let why = match convert_rule(term, place, losses) {
        Ok(rules) => return without_prefixes(rules, place, losses),
        Err(why) => why,
    };
    if term.tuple().first().and_then(Term::atom) == Some("allow") {
        losses.push(format!("{place} `{term}` is left out: {why}."));
        return Vec::new();
    }
    losses.push(format!("{place} `{term}` denies every topic: {why}."));
    vec![EmqxRule::deny_everything()]
}

/// Drops the permissions for the beginning of a name, and gives such denials to all clients.
pub(super) fn without_prefixes(rules: Vec<EmqxRule>, place: &str, losses: &mut Vec<String>) -> Vec<EmqxRule> {
    let mut kept = Vec::new();
    for mut rule in rules {
        if let Who::Prefix(owner) = &rule.who {
            let fate = if rule.acl.allows() {
                "is left out"
            } else {
                "applies to all clients"
            };
            losses.push(format!(
                "{place} `{}` for the names that begin with `{}` {fate}: it cannot come before stored rules.",
                rule.acl, owner.name
            ));
            if rule.acl.allows() {
                continue;
            }
            rule.who = Who::AllClients;
        }
        kept.push(rule);
    }
    kept
}

/// `place` begins each line that is added to `losses`.
pub(super) fn convert_rule(term: &Term, place: &str, losses: &mut Vec<String>) -> anyhow::Result<Vec<EmqxRule>> {
    let all = Term::Atom("all".into());
    let (permission, who, action, topics) = match term.tuple() {
        [permission, who] => (permission, who, &all, &all),
        [permission, action, topic] => (permission, &all, action, topic),
        [permission, who, action, topics] => (permission, who, action, topics),
        _ => bail!("a rule is `{{Permission, Who, Action, Topics}}`"),
    };
    let permission = match permission.atom() {
        Some("allow") => RulePermission::Allow,
        Some("deny") => RulePermission::Deny,
        _ => bail!("the permission must be `allow` or `deny`"),
    };
    anyhow::ensure!(
        action.atom() != Some("pubsub"),
        "`pubsub` is from EMQX 4. In a copy, write `all` for it, `${{username}}` for `%u`, and \
             `${{clientid}}` for `%c`"
    );
    let action = EmqxAction::read(action)
        .context("the action must be `publish`, `subscribe` or `all`, perhaps with `qos` and `retain`")?;
    if action.matches_no_qos {
        return Ok(Vec::new());
    }

    let allows = permission == RulePermission::Allow;
    let SelectedClients { clients, is_exact } = SelectedClients::of(who, &permission);
    if !is_exact {
        let fate = if allows && !clients.is_empty() {
            "allows only the names that it spells out"
        } else if allows {
            "allows nothing under that condition"
        } else {
            "denies without that condition"
        };
        losses.push(format!(
            "{place} `{term}` {fate}: rules here depend only on a user name or client ID, or on its beginning."
        ));
    }

    // A list of numbers is the text of one topic.
    let topics = topics
        .list()
        .filter(|list| list.first().is_none_or(|first| first.integer().is_none()))
        .unwrap_or(std::slice::from_ref(topics));
    anyhow::ensure!(
        clients.len().saturating_mul(topics.len()) <= MAX_COMBINATIONS,
        "the rule stands for more than {MAX_COMBINATIONS} rules"
    );
    let mut rules = Vec::new();
    for topic in topics {
        let wanted = AclRule {
            permission: permission.clone(),
            action: action.action.clone(),
            topic: topic_text(topic).context("a topic must be text or `{eq, Text}`")?,
            qos: action.qos.clone(),
            retain: action.retain,
        };
        let Some(acl) = convert_topic(wanted, place, losses) else {
            continue;
        };
        if acl.uses_attributes() {
            let loss = "`${client_attrs.NAME}` has only the attributes that an authenticator returns, not those that \
                        the broker computes.";
            losses.push(loss.to_owned());
        }
        // In older versions, `#` also matches topics with `$`.
        let has_all_topics = *topic == all || !allows && acl.topic == "#";
        rules.extend(clients.iter().map(|who| EmqxRule {
            who: who.clone(),
            acl: acl.clone(),
            has_all_topics,
        }));
    }
    Ok(rules)
}

fn topic_text(topic: &Term) -> Option<String> {
    if topic.atom() == Some("all") {
        return Some("#".to_owned());
    }
    match topic.tuple() {
        [Term::Atom(eq), text] if eq == "eq" => Some(format!("eq {}", text.text()?)),
        _ => topic.text(),
    }
}

fn convert_topic(wanted: AclRule, place: &str, losses: &mut Vec<String>) -> Option<AclRule> {
    if wanted.topic.split('/').any(|level| level == "%u" || level == "%c") {
        losses.push(format!(
            "{place} `{wanted}` has a placeholder of EMQX 4, which is plain text in EMQX 5 and in the result. \
             To fill it in, write `${{username}}` for `%u` and `${{clientid}}` for `%c`."
        ));
    }
    let conversion = match wanted.topic.strip_prefix("eq ") {
        Some(_) if wanted.check().is_ok() => return Some(wanted),
        Some(topic) => {
            let plain = AclRule {
                topic: topic.to_owned(),
                ..wanted.clone()
            };
            convert(plain, TopicSyntax::Plain)
        }
        None => convert(wanted.clone(), TopicSyntax::WithPlaceholders),
    };
    if let Some(fate) = conversion.fate() {
        losses.push(format!("{place} `{wanted}` {fate}: rules here cannot have that topic."));
    }
    conversion.into_rule()
}

/// The action of a rule with its conditions.
struct EmqxAction {
    action: RuleAction,
    /// An empty list stands for all levels, as in an [`AclRule`].
    qos: Vec<u32>,
    retain: Option<bool>,
    /// The rule has `{qos, []}`, so it never applies.
    matches_no_qos: bool,
}

impl EmqxAction {
    fn read(term: &Term) -> Option<Self> {
        let (name, options) = match term.tuple() {
            [name, options] => (name, options.list()?),
            _ => (term, &[][..]),
        };
        let action = RuleAction::from(name.atom()?);
        if matches!(action, RuleAction::Unknown(_)) {
            return None;
        }

        let mut has_qos = false;
        let mut qos = Vec::new();
        let mut retain = None;
        for option in options {
            match option.tuple() {
                [key, levels] if key.atom() == Some("qos") => {
                    has_qos = true;
                    for level in levels.list().unwrap_or(std::slice::from_ref(levels)) {
                        qos.push(qos_level(level)?);
                    }
                }
                [key, Term::Atom(flag)] if key.atom() == Some("retain") => {
                    let is_any = flag == "all" || action == RuleAction::Subscribe;
                    retain = if is_any { None } else { Some(flag.parse().ok()?) };
                }
                _ => return None,
            }
        }

        let matches_no_qos = has_qos && qos.is_empty();
        qos.sort_unstable();
        qos.dedup();
        if qos.len() == QOS_LEVELS {
            qos.clear();
        }
        Some(Self {
            action,
            qos,
            retain,
            matches_no_qos,
        })
    }
}

fn qos_level(term: &Term) -> Option<u32> {
    u32::try_from(term.integer()?).ok().filter(|level| *level <= 2)
}
