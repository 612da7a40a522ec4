//! The domain: credentials, chains of authenticators, verdicts and reasons. No I/O, no async runtime.

mod activity;
mod address;
mod authenticator;
mod ban;
mod ban_doubt;
mod bounded_tables;
mod cause;
mod chain;
mod clock;
mod connection;
mod copies;
mod deadline;
mod denied_topics;
pub mod encoding;
mod feature;
mod grant;
mod guess;
mod login_test;
mod merge;
mod metrics;
mod name_kind;
mod namespace;
mod owner;
mod password_record;
mod permissions;
mod provider;
mod provider_test;
mod reason;
mod remembered;
mod rule;
mod rule_order;
mod rule_set;
mod rule_source;
mod scope;
mod secrets;
mod settings;
mod shared_cache;
mod source_steps;
mod standing;
mod status;
mod testing;
mod topic;
mod topic_list;
mod trace;
mod user;
mod user_fields;
mod user_history;

pub use self::activity::{Denial, DeniedLogin, FirstLogin, LoginActivity, LoginCounts, LoginDetails};
pub use self::address::parse_address;
pub use self::authenticator::{
    ANONYMOUS, AnonymousRights, AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, OnFailure,
    PublicFiles, UsedFiles, default_id,
};
pub use self::ban::{Ban, ClientSelector, network_name, parse_network};
pub use self::ban_doubt::BanDoubt;
pub use self::bounded_tables::BoundedTable;
pub use self::cause::FailureCause;
pub use self::chain::{Chain, Decision, Link, LiveChains, LoginOutcome, LoginStep, StepVerdict};
pub use self::clock::{Clock, Instant, Moment, SystemClock, Timestamp};
pub use self::connection::{ConnectionValue, ConnectionValues};
pub use self::copies::{
    CopyCursor, CopyPage, CopyRequest, LARGE_PAGE_BYTES, ListedEntry, NumberedEvent, Origin, PAGE_ENTRIES, Page,
    PageLimits, Relayed, WantedOrigins,
};
pub use self::deadline::{Deadline, StepLimit};
pub use self::denied_topics::{DeniedTopic, TopicDenial, TopicRowKey, TopicRows};
pub use self::encoding::{Since, is_unset};
pub use self::feature::Feature;
pub use self::grant::Grant;
pub use self::guess::{
    GuessCursor, GuessEvent, GuessLimit, GuessLimitChange, GuessPage, LookupName, LookupSource, UserPresence,
};
pub use self::login_test::{LoginTest, LoginTestResult};
pub use self::merge::{StatedFields, UserField};
pub use self::metrics::{LoginMetrics, LoginResult, MetricsSnapshot};
pub use self::name_kind::NameKind;
pub use self::namespace::{
    NAMESPACE_ATTRIBUTE, RABBITMQ_TAGS_ATTRIBUTE, RequestedNamespace, UserKind, UserName, UserSource,
    is_reserved_namespace, is_separator, namespace_error,
};
pub use self::owner::UserOwner;
pub use self::password_record::{PasswordRecord, SEALED_PREFIX};
pub use self::permissions::{
    ChainRules, ClientRules, Permission, PermissionOrigin, PermissionSource, client_id_prefix_error,
};
pub use self::provider::{
    BoxFuture, Challenge, ClientIdentity, Credentials, FailureScope, NameProof, Provider, ProviderError, Rejection,
    UserMatch, Verdict,
};
pub use self::provider_test::ProviderTest;
pub use self::reason::Reason;
pub use self::remembered::{LoginCursor, LoginEntry, LoginEntryKey, LoginPage};
pub use self::rule::{
    ALL_TOPICS, AMQP_PREFIX, Access, AclRule, Action, AmqpRight, ClientNames, EVERYTHING, Placeholders, RESPONSE_TOPIC,
    RuleAction, RulePermission, amqp_level,
};
pub use self::rule_order::RuleStage;
pub use self::rule_set::{GROUPS_ATTRIBUTE, RuleSet, RuleSetKey, RuleSetKind, group_error, groups_in};
pub use self::rule_source::{
    ACL_FILE, Patience, RULES_MECHANISM, STORED_RULES, SourceAnswer, SourceLink, SourcePlace, SourcePurpose,
    SourceReply, SourceRequest, SourceRule, Waiter,
};
pub use self::scope::{Adapter, KeyScope};
pub use self::secrets::{ClusterKey, KeyRing, SealingKey, Secret, SharedKeys, without_token, without_tokens_in};
pub use self::settings::{ClusterSettings, NoAuthenticator};
pub use self::shared_cache::{CacheEntry, CachePage, CachePages, CacheTag, SharedCache};
pub use self::source_steps::{SourceCall, SourceStep};
pub use self::standing::{GuessRefusal, GuessStanding};
pub use self::status::{AuthenticatorReport, BackendUsage, CacheUsage, Health, ProviderStatus, TrustedAuthority};
pub use self::testing::TestClock;
pub use self::topic::{covers, overlaps};
pub use self::topic_list::{subscription_list, topic_list};
pub use self::trace::{LoginTrace, Phase, PhaseTimer, StepTimes};
pub use self::user::{CERTIFICATE_RECORD, Rehasher, UserDirectory, UserKey};
pub use self::user_fields::{NewUser, UserChange, UserRecord};
pub use self::user_history::{LastLogin, OldPassword};
