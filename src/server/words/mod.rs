//! The words that pages and the command line show instead of ids, reason codes, paths of settings and error chains.

pub mod bulk;
pub mod changes;
mod logins;
mod receipts;
mod rules;
mod settings;
mod sign_in;
mod sites;

pub use self::logins::{
    MECHANISMS, MechanismWords, USER_EXPIRED, WEAK_HASH, authenticator, cause, mechanism, reason, reason_at,
    reason_of_step, verdict,
};
pub use self::receipts::{confirmed_nodes, receipt_remarks, silent_sites, sites_of_receipt};
pub use self::rules::{NO_RULE_MATCHES, RuleList, action, decided_by, denied_by, rule_name, without_rules};
pub use self::settings::{field, with_labels};
pub use self::sign_in::{left_to_sign_in, provider_has_passed};
pub use self::sites::{
    FORGOTTEN_MACHINE, SITE_KEEPS_COPY, has_left_centre, machine_state, site_findings, site_scope, site_state,
    site_state_meaning, sites_by_state,
};
pub use crate::admin::{capitalized, count, count_of, sentence};
