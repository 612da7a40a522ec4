//! Sites: clusters that keep one chain equal to a part of a chain of another cluster, their centre.
//!
//! The two sides compare states:
//!
//! ```text
//!  centre                                             site
//!  records ─► ScopeIndex ── digest ─────────────────► differs from that of its copy
//!                        ◄─ digests of chunks ─────── CopyDraft: the copy and what is staged
//!                        ── chunks that differ ─────► UpdateCopy stages what has changed
//!                                                     the draft has the centre's digest: switch
//! ```
//!
//! Each record of a copy is a [`CopiedRecord`]. Its *position* is the bucket of its key, followed by that key. A *chunk* is a range
//! of buckets, and a *digest* is the sum of the fingerprints of some records. The digest of a page is that of the whole scope at one
//! revision. So a site only ever switches to a state that its centre has had, however many pages and nodes that took.
//!
//! Before each page of chunks, the site asks for the records that have changed lately (`recent.rs`). They usually suffice, and they
//! keep the chunks that it already has up to date. Revocations come with them, and do not wait for the switch (`early.rs`).

mod audience;
mod bans;
mod changed_keys;
mod contact;
mod copied;
mod draft;
mod early;
mod files;
mod following;
mod index;
mod page;
mod recent;
mod record;
mod runs;
mod selection;

pub(crate) use self::bans::{own_ban, require_no_ban_of_centre, set_own_ban, write_both_bans};
pub(crate) use self::changed_keys::KeyWatchers;
pub use self::contact::{SiteContact, SiteContacts, SiteFinding};
pub use self::copied::{CENTRE_AUTHOR, CopiedChain, CopiedRecord, CopyError, MAX_COPIED_RECORDS};
pub(crate) use self::copied::{Position, decision_settings, with_own_settings};
pub use self::draft::CopyDraft;
pub use self::early::{CHANGED_EARLY, EarlyRevocation, SentRevocations};
pub(crate) use self::files::staged_file_losses;
pub use self::files::{FilePiece, FilesByAuthenticator};
pub use self::following::{CLOCK_TOLERANCE_MS, CentreChange, CopyState, Following, StagedChange, UserLogin};
pub(crate) use self::following::{CopyMark, StagedRecord, check_own_write};
pub use self::index::{ScopeIndex, ScopeSummary};
pub use self::page::{MAX_CHUNK_BITS, PageRequest, RecordPage, RecordRange};
pub use self::recent::ChangesRequest;
pub use self::record::{GoneMachine, MAX_SITES, SiteRecord, SiteScope, SiteTerms};
pub use self::runs::{MAX_EARLIER_RUNS, SiteRun, SiteRuns};
