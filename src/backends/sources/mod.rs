//! What all rule sources share: their settings, how rows become rules, and the cache of answers.

mod answers;
mod go_auth;
mod list;
mod provider;
mod rows;
mod settings;
#[cfg(test)]
mod tests;

pub(super) use self::go_auth::{GoAuthAccess, GoAuthTopics, TopicKind};
pub use self::list::MAX_RULE_BLOCKS;
pub(super) use self::list::RuleListSettings;
pub(super) use self::provider::RuleProvider;
pub(super) use self::rows::{MAX_ROWS, bad_row, read_rows, too_many_rows, unusable_value};
pub(super) use self::settings::{
    RuleFormat, SOURCES_SINCE, SourceSettings, check_inputs, for_rules, uses_sent_username, with_cache_by_default,
    without_login_settings,
};
