//! What a node reports about its logins and its authenticators.

pub(super) mod activity;
pub(super) mod cause;
pub(super) mod denied_topics;
pub(super) mod metrics;
pub(super) mod provider_status;
pub(super) mod provider_test;
