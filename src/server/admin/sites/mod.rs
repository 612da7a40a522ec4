//! Sites, from both sides. [`portcullis_store::sites`] explains how a copy is compared and switched.
//!
//! | At the centre | |
//! |---|---|
//! | `definitions`, `advice` | Operators create and change sites, and learn what works differently there |
//! | `tokens`, `feed`, `waiting`, `records` | A site calls, waits for a change of its scope, and fetches it |
//! | `contacts`, `machines`, `health`, `overview`, `receipts` | What those calls say about each site. No call is written through Raft |
//!
//! | At a site | |
//! |---|---|
//! | `follow`, `settings`, `unfollow` | An operator or the configuration names the centre, or leaves it |
//! | `follower`, `recent`, `pages`, `logins` | The leader keeps the copy equal to the scope, and reports last logins |
//! | `copy`, `own_report` | How old the copy is, and how the site is |
//!
//! # A site never allows more than its centre
//!
//! | Where it could | What prevents it |
//! |---|---|
//! | It has no copy, or an old one | `login/copy_age.rs` |
//! | It has half of two copies | `fork.rs` in the store |
//! | A name outside the scope reaches a later authenticator, or a certificate has no user | `ScopeGuard` in the backends |
//! | A question has only such a name | `permissions/forgotten.rs` |
//! | A login falls back from a tenant whose users it lacks | `Store::has_users` |
//! | It lacks a secret, a file or the line to a backend | Each copied authenticator denies when it fails |
//! | A listener has no chain there, or a broker names another tenant | `Decider::choose_at_site` |
//! | A record has a field that it does not know | `CopiedRecord::decode`, and `pages.rs` for settings |
//! | An operator of the site changes the copy | `check_own_write` in the store |
//! | The centre was restored | `feed.rs` holds the site |
//!
//! `login/tests/model/sites.rs` compares the answers of both after random changes.

mod advice;
mod contacts;
mod copy;
mod definitions;
mod feed;
mod follow;
mod follower;
mod health;
mod logins;
mod machines;
mod overview;
mod own_report;
mod pages;
mod receipts;
mod recent;
mod records;
mod settings;
mod tokens;
mod unfollow;
mod waiting;

pub use self::contacts::ContactBook;
pub use self::copy::copy_finding;
#[cfg(test)]
pub(crate) use self::copy::limits_of_copy;
pub use self::definitions::{DEFAULT_MAX_OFFLINE, SitePatch};
pub(super) use self::definitions::{check_terms, declared_site, terms_of};
pub use self::health::clock_difference;
pub use self::overview::SiteFilter;
pub use self::settings::SiteSettings;
pub use self::tokens::SiteCaller;
pub(super) use self::waiting::SiteFeed;
