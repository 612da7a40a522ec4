//! Keeps the copy of each site equal to its scope. [`portcullis_store::sites`] explains how a copy is compared and switched.
//!
//! | At the centre | |
//! |---|---|
//! | `callers`, `feed`, `records` | A site calls, waits for a change of its scope, and fetches it |
//! | `admin/centre` | The index of the scopes, and what those calls say about each site. No call is written through Raft |
//! | `admin/sites`, `admin/receipts` | Operators create and change sites, and learn how each is |
//!
//! | At a site | |
//! |---|---|
//! | `following`, `follower`, `recent`, `pages` | The leader keeps the copy equal to the scope |
//! | `logins`, `own_report` | It reports last logins, and how the site is |
//! | `admin/own_copy` | An operator names the centre or leaves it, and learns how old the copy is |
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
//!
//! # The way of a copy
//!
//! A site is a cluster of its own, so its logins take the usual way. Its leader keeps one chain equal to a part of a
//! chain of the centre.
//!
//! 1. The leader polls any node of the centre, through the public API. That node answers when the digest of the site's
//!    scope differs.
//! 2. The site fetches the recently changed records, or else the chunks that differ, and stages them through its own
//!    Raft log. Bans and revoked users hold at once.
//! 3. When the staged state has the centre's digest, one command puts it in force, with local revisions and
//!    revocations. It builds a second view for that, so logins go on (`store/state/fork.rs`).

mod callers;
mod feed;
mod follower;
mod following;
mod logins;
mod own_report;
mod pages;
mod recent;
mod records;
mod services;

pub use self::callers::SiteCaller;
pub use self::services::{FeedService, FollowerService};
