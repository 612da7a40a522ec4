//! Knows who a connected client is, whether it is cut off, and which rules it has.
//!
//! A login yields a [`Client`]. A later question finds it again (`find.rs`). Then `cut_off.rs` and `rules.rs` decide, from that client
//! and the store alone.
//!
//! # Who gets what
//!
//! A question has one [`Basis`]: the first row that applies. A *broker* asks through an adapter. A *service* asks through the API, and
//! vouches for the names that it sends. An operator's check counts as a service.
//!
//! | The question has | Broker | Service |
//! |---|---|---|
//! | A ticket | Exactly the client of that login. A ticket that does not open allows nothing | The same |
//! | No ticket, although its broker requires one | A client without a login: the rules of its names and its chain | Does not occur |
//! | The names of a remembered login | The logins with its own key, and at its mountpoint | The logins with its own key, or else with any. A user counts as it is now |
//! | Only names | A forgotten client: each user that the names can mean, and a client without rules if a token or a backend can have admitted it. It is never a superuser | The first user with these names, or a client without rules |
//!
//! If that gives several clients, each of them must be allowed (`least.rs`). `--forgotten deny` cuts off a broker's client in the last
//! row, and so does a login with denials that the table has dropped (`dropped.rs`).
//! A watcher, which looks for revoked clients, gets the answers of a broker from the logins of any key. For a week after an
//! upgrade from a release without tickets, `legacy/permissions` takes the place of the last row.
//!
//! # Five rules, and their homes
//!
//! - **A client's names are read once** (`names.rs`): the sent ones, the proved one, the stored spelling and a replaced client ID, each
//!   with and without the namespace. Bans, rule sets and leases use these. A name that was only sent can be banned, but takes no
//!   rights from another client (`aliases.rs`).
//! - **Every login ends in the same ways** (`cut_off.rs`): by a ban, by a revision after its own, by its time, or because the
//!   authenticator or the open chain that has admitted it is gone. `expiry.rs` has the exceptions: a will, a client that may
//!   stay connected without topics, and the queue and the retained messages of one that only has to log in again.
//! - **Unknown is not empty** (`facts.rs`). A value that a question lacks is that of the login. If the login is forgotten, a source
//!   that reads the value has failed, and no later rule may allow (`SourceStep::ask`).
//! - **The border of a tenant is checked once in each direction**: after an authenticator has answered (`tenants.rs` in the backends,
//!   and `client_ids.rs`), before a shared rule is filled in (`AclRule::trusts_tenants_names`), and before a rule is shown to its key
//!   (`PermissionSource::is_shared_by_tenants`).
//! - **A denial does not depend on an order that the operator did not choose** (`rule_sets.rs`).
//!
//! The table in `cluster-tests/tests/promises/guards` asks each guard of each path. Add a new guard or path there first.
//!
//! # The way of an authorization
//!
//! 1. An allowed login yields a `Client` (`permissions/client.rs`). The node seals it into a ticket, and remembers it
//!    for callers that cannot keep one.
//! 2. `permissions/find.rs` finds the `Client` of a question: in its ticket, else among the remembered logins, else it
//!    lists all that the names can mean (`forgotten.rs`).
//! 3. For each, `cut_off.rs` says whether it is cut off, and `rules.rs` collects its rules. Both read only the store,
//!    whose users, authenticators and deleted namespaces have the revision from which logins are valid.
//! 4. If those rules do not decide, `auth/rules/source_steps.rs` asks the rule sources of the client's chain. A source
//!    is stored as an authenticator with the mechanism `rules`; its cache is that of all backends
//!    (`backends/resilience/cache.rs`).
//! 5. `auth/rules/permissions.rs` takes the first rule that matches, in the order of `auth/rules/rule_order.rs`. If
//!    there are several clients, each must be allowed (`least.rs`).
//!
//! An operator's check of a topic assumes a new login of a built-in user, or else takes a remembered login
//! (`permissions/assumed.rs`), and `admin/applied_rules` lists the rules for it.
//!
//! `legacy/permissions` has the guess of the releases before tickets, which a cluster needs until a week after `cluster
//! finalise`.
//!
//! Apply records each revocation in a numbered table (`store/revocations/log.rs`). Streams and the Mosquitto plugin
//! read it by revision, so a node keeps nothing for a reader.
//!
//! The Mosquitto plugin decides about messages from a lease (`permissions/lease.rs`): the client's rules as a flat list
//! (`auth/rules/topic_list.rs`), and the buckets of the names that the list depends on. The store records the revision
//! at which each bucket has last changed (`store/revocations/rights_changes.rs`), so one poll renews all other leases.
//! A login of the plugin includes its lease, and is undecided while a source is missing
//! (`adapters/mosquitto/logins.rs`). A site does without a source where that loses no message
//! (`permissions/source_subscribers.rs`). A lease can also let the plugin admit its device again. `login/readmissions`
//! says when, renews that with the lease, and makes receipts wait for that.

mod aliases;
mod assumed;
pub(crate) mod client;
mod client_ids;
mod cut_off;
mod dropped;
mod expiry;
mod facts;
mod find;
pub(crate) mod forgotten;
mod key;
mod lease;
pub(crate) mod least;
pub(crate) mod memory;
mod names;
mod proof;
pub(crate) mod question;
mod queue_owners;
mod remembered;
mod removals;
mod rule_sets;
mod rules;
mod sessions;
mod source_subscribers;
pub(crate) mod table;
mod ticket;

pub(crate) use self::assumed::{assumed_rules_of_user, assumed_rules_without_user, rules_of_remembered_login};
pub(crate) use self::client::{AllowedLogin, StoreView};
pub use self::client::{Client, Source};
pub(crate) use self::client_ids::{Separator, Tenant};
pub(crate) use self::cut_off::is_in_deleted_namespace;
pub use self::expiry::Standing;
pub(crate) use self::key::{LoginKey, Purpose};
pub(crate) use self::lease::{Lease, MissingSource};
pub(crate) use self::least::TOPICS_WITHOUT_BREAK;
pub use self::least::{Basis, ClientPermissions};
pub(crate) use self::memory::{AddedLogin, LoginMemory, NewLogin};
pub(crate) use self::names::{ban_of, sent_names};
pub(crate) use self::question::Question;
pub use self::question::{Asker, ExpiryCheck, LaterQuestions, PastLogin};
pub(crate) use self::queue_owners::{QueueClaim, QueueOwner, ServerNamedQueue, expects_queues_without_owner};
pub(crate) use self::remembered::operator_digest;
pub(crate) use self::rules::rules_at_login;
pub use self::table::DEFAULT_TABLE_BYTES;
pub(crate) use self::table::{LoginTable, digest};
