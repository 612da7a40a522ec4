//! Turns the regular expressions of a user into rules.

use portcullis_model::auth::{AMQP_PREFIX, AclRule, RuleAction, RulePermission, amqp_level};

use super::accounts::{HostAccess, RabbitAccount, WriteAndRead};
use crate::migrate::MigrationOutput;
use crate::migrate::name_patterns::MatchedNames;
use crate::migrate::output::shortened;

/// The variables of topic permissions, and their placeholders here.
const VARIABLES: [(&str, &str); 2] = [("{username}", "${username}"), ("{client_id}", "${clientid}")];

/// The rules of one user.
#[derive(Default)]
pub(super) struct UserRules {
    pub(super) acl: Vec<AclRule>,
    /// The user may use a queue or an exchange.
    pub(super) has_resource: bool,
    /// The expressions that match more than their rules.
    narrowed: Vec<String>,
}

impl UserRules {
    pub(super) fn of(name: &str, account: &RabbitAccount, output: &mut MigrationOutput) -> anyhow::Result<Self> {
        let mut rules = Self::default();
        let mut hosts = Vec::new();
        for (host, access) in &account.hosts {
            if is_writable(host) {
                hosts.push((host.as_str(), access));
            } else {
                output.loss(format!(
                    "The virtual host `{}` is left out: no rule can have its name.",
                    shortened(host)
                ))?;
            }
        }

        if !hosts.is_empty() && hosts.iter().all(|(_, access)| is_unlimited(access)) {
            rules.allow_everything(hosts.iter().map(|(host, _)| *host).collect());
        } else {
            for (host, access) in hosts {
                rules.add_host(host, access);
            }
            rules.deny(&format!("{AMQP_PREFIX}#"));
        }
        for expression in &rules.narrowed {
            output.loss(format!(
                "The user `{name}` keeps of `{}` only the names and prefixes that it spells out: check that user's rules.",
                shortened(expression)
            ))?;
        }
        Ok(rules)
    }

    /// Such a user gets ordinary rules, which also hold at other brokers.
    fn allow_everything(&mut self, hosts: Vec<&str>) {
        self.has_resource = true;
        if !hosts.contains(&"/") {
            self.deny("$vhost//");
        }
        for topic in ["#", "$queue/#", "$exchange/#"] {
            self.allow(RuleAction::All, topic);
        }
        // These rules also allow the routing keys that begin with `$`.
        for host in hosts {
            self.allow(RuleAction::All, &format!("{AMQP_PREFIX}{}/#", amqp_level(host)));
        }
    }

    fn add_host(&mut self, host: &str, access: &HostAccess) {
        let start = format!("{AMQP_PREFIX}{}", amqp_level(host));
        self.allow(RuleAction::All, &format!("{start}/connect"));
        let WriteAndRead { write, read } = &access.resources;
        for (right, expression) in [("configure", &access.configure), ("write", write), ("read", read)] {
            for level in self.levels(expression, expression) {
                // No queue or exchange has the empty name.
                if !level.is_empty() {
                    self.has_resource = true;
                    self.allow(RuleAction::All, &format!("{start}/{right}/{level}"));
                }
            }
        }

        for (exchange, keys) in access.topics.iter().filter(|(_, keys)| !matches_all(keys)) {
            let Some(exchange) = exchange.as_deref().filter(|name| is_writable(name)) else {
                self.narrowed.push(keys.write.clone());
                return;
            };
            let start = format!("{start}/topic/{}", amqp_level(exchange));
            for (action, expression) in [(RuleAction::Publish, &keys.write), (RuleAction::Subscribe, &keys.read)] {
                for level in self.levels(expression, &with_placeholders(expression, host)) {
                    self.allow(action.clone(), &format!("{start}/{level}"));
                }
            }
            self.deny(&format!("{start}/#"));
        }
        // An exchange without a topic permission takes every key.
        self.allow(RuleAction::All, &format!("{start}/topic/#"));
    }

    /// The last levels of the rules for an expression. `filled` is the expression with its variables replaced.
    fn levels(&mut self, expression: &str, filled: &str) -> Vec<String> {
        let mut names = MatchedNames::of(if filled.is_empty() { "^$" } else { filled });
        if names.has_all() {
            return vec!["#".to_owned()];
        }
        // Text of the expression must not become a placeholder.
        let can_spell_placeholder = expression.contains(r"\{") || expression.contains("[{");
        let count = names.patterns.len();
        names
            .patterns
            .retain(|pattern| !can_spell_placeholder || is_writable(&pattern.text));
        if !names.is_complete || names.patterns.len() < count {
            self.narrowed.push(expression.to_owned());
        }
        let levels = names.patterns.iter().map(|pattern| {
            let end = if pattern.is_prefix { "*" } else { "" };
            format!("{}{end}", amqp_level(&pattern.text))
        });
        levels.collect()
    }

    fn allow(&mut self, action: RuleAction, topic: &str) {
        self.acl.push(AclRule::new(RulePermission::Allow, action, topic));
    }

    fn deny(&mut self, topic: &str) {
        self.acl
            .push(AclRule::new(RulePermission::Deny, RuleAction::All, topic));
    }
}

fn with_placeholders(expression: &str, host: &str) -> String {
    let mut filled = expression.replace("{vhost}", host);
    for (variable, placeholder) in VARIABLES {
        filled = filled.replace(variable, &regex_syntax::escape(placeholder));
    }
    filled
}

fn is_writable(name: &str) -> bool {
    !name.contains("${") && !name.contains('\0')
}

fn is_unlimited(access: &HostAccess) -> bool {
    has_all_names(&access.configure) && matches_all(&access.resources) && access.topics.values().all(matches_all)
}

fn matches_all(expressions: &WriteAndRead) -> bool {
    has_all_names(&expressions.write) && has_all_names(&expressions.read)
}

fn has_all_names(expression: &str) -> bool {
    expression == ".*" || !expression.is_empty() && MatchedNames::of(expression).has_all()
}
