//! All administrative operations, for every interface: users, authenticators, operators, nodes, diagnosis.

mod access;
mod applied_rules;
mod audit;
mod authenticators;
mod bans;
mod configuration;
mod diagnosis;
mod differences;
mod error;
mod grammar;
mod handle;
mod history;
mod namespaces;
mod needed_secrets;
mod nodes;
mod operators;
mod paging;
mod reads;
mod receipts;
mod restore;
mod retries;
mod rule_sets;
mod rules;
mod safeguards;
mod sealing;
mod settings;
mod sites;
#[cfg(test)]
mod tests;
mod users;
mod view;

#[cfg(test)]
pub(crate) use self::access::OPERATIONS;
pub use portcullis_hash::{PasswordLength, PasswordSeed, generate_password};

pub use self::access::{AccessError, Call, ChainName, Listener, Operation, Policy, Target, WholeCluster, op};
pub use self::applied_rules::{
    AppliedRule, AppliedRules, CheckedClient, ClientGroup, NearestRule, RuleContent, TopicPart, topic_parts,
};
pub use self::audit::{audit_authenticator, audit_object};
pub use self::authenticators::chains::{EffectiveChain, chain_or_global, effective_chain};
pub use self::authenticators::create::{AuthenticatorDraft, DEFAULT_TIMEOUT};
pub use self::authenticators::list::{AuthenticatorView, authenticator_key};
pub use self::authenticators::status::{
    AuthenticatorStatus, CommonStatus, NodeAuthenticatorStatus, NodeTest, test_warnings,
};
pub use self::authenticators::update::AuthenticatorPatch;
pub use self::bans::{AddedBans, BanFilter, BanKind, ban_kind, ban_subject};
pub use self::configuration::{DeclaredChain, DeclaredState, DumpedChain};
pub use self::diagnosis::backends::check_backends;
pub use self::diagnosis::denials::{ClusterDenial, DenialFilter, DenialList, denial_id};
pub use self::diagnosis::denied_topics::{ClusterTopicDenial, TopicDenialFilter, TopicDenialList};
pub use self::diagnosis::findings::KEY_WARNING;
pub use self::diagnosis::links::check_calls_to;
pub use self::diagnosis::login_test::{NodeLoginTest, OwnLoginTest};
pub use self::diagnosis::nodes::{CLOCK_WARNING, check_node};
pub use self::error::{AdminError, LostSecret, UnavailableReason};
pub use self::grammar::{capitalized, count, count_of, sentence};
pub use self::handle::{Admin, AdminParts, Caller, CallerKind, NodeResult};
pub use self::history::ObjectEdit;
pub use self::needed_secrets::needed_secrets;
pub use self::nodes::first_admin::{FirstAdmin, api_key_in_file, secret_in_file};
pub use self::nodes::health::ClusterHealth;
pub use self::nodes::members::{MemberStatus, NodeList};
pub use self::nodes::settings::SettingsView;
pub use self::nodes::status::{ClusterStatus, StatusRow};
pub use self::operators::accounts::AccountPatch;
pub use self::operators::api_keys::NewOperator;
pub(crate) use self::operators::api_keys::shown_key_id;
pub use self::operators::exposed_secrets::{Departure, FormerAdmin};
pub use self::operators::invitations::{Invitation, invitation_link};
pub use self::operators::key_holders::SeenKeys;
pub use self::operators::key_limits::{KeyLimits, certificate_fingerprint, key_scope};
pub use self::operators::provider_test::SignInTest;
pub use self::operators::second_factor::Enrolment;
pub use self::operators::sessions::{BrowserInfo, OperatorSession};
pub use self::operators::sign_in::{SignInError, SignInStep};
pub use self::operators::sign_in_settings::{SignInPatch, SignInView};
pub use self::operators::single_sign_on::{
    FinishedSignIn, ProviderButton, ProviderOutcome, ProviderRedirect, ProviderTrial, SignInMethods, SignInPurpose,
    SingleSignOnError, granted_role,
};
pub use self::operators::tokens::SecretToken;
pub use self::paging::ListPage;
pub use self::rule_sets::RuleSetList;
pub use self::rules::ChainRulesPatch;
pub use self::safeguards::Consequence;
pub use self::sealing::Seal;
pub use self::settings::Settings;
#[cfg(test)]
pub(crate) use self::sites::limits_of_copy;
pub use self::sites::{
    ContactBook, DEFAULT_MAX_OFFLINE, SiteCaller, SiteFilter, SitePatch, SiteSettings, clock_difference, copy_finding,
};
pub use self::users::bootstrap::Bootstrapper;
pub use self::users::bulk::{
    BATCH_USERS, BatchRotation, BulkAction, BulkChange, BulkJobs, NodeBulkChange, PasswordColumns, SelectedUsers,
    read_password_file,
};
pub use self::users::create::UserDraft;
pub use self::users::file::as_spreadsheet_text;
pub use self::users::import::count_rows;
pub use self::users::import::{
    ImportFormat, ImportJobs, ImportOptions, IncomingFile, NodeImport, PasswordType, RowEstimate, Upload,
    attribute_name, check_user_file,
};
pub use self::users::list::{User, UserList, UserListRequest};
pub use self::users::locks::Unlocked;
pub use self::users::names::user_database;
pub use self::users::passwords::NewPassword;
pub use self::users::rehash::{RehashQueue, RehashWorker, rehash_queue};
pub use self::users::rotate::UserRotation;
pub use self::users::status::UserStatus;
pub use self::users::twins::{Twin, Twins};
pub use self::users::update::UserPatch;
pub use self::view::{ClusterView, UserDenials};
