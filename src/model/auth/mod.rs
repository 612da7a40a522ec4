//! The domain: credentials, chains of authenticators, verdicts and reasons. No I/O, no async runtime.

mod authenticator;
mod blocking;
mod caches;
mod clock;
pub mod encoding;
mod feature;
mod logins;
mod rules;
mod scope;
mod secrets;
mod settings;
mod status;
mod testing;
mod users;

pub use self::authenticator::{
    ANONYMOUS, AnonymousRights, AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, OnFailure,
    PublicFiles, UsedFiles, default_id,
};
pub use self::blocking::ban::{Ban, ClientSelector, network_name, parse_network};
pub use self::blocking::ban_doubt::BanDoubt;
pub use self::blocking::guess::{
    GuessCursor, GuessEvent, GuessLimit, GuessLimitChange, GuessPage, LookupName, LookupSource, UserPresence,
};
pub use self::blocking::standing::{GuessRefusal, GuessStanding};
pub use self::caches::bounded_tables::BoundedTable;
pub use self::caches::copies::{
    CopyCursor, CopyPage, CopyRequest, LARGE_PAGE_BYTES, ListedEntry, NumberedEvent, Origin, PAGE_ENTRIES, Page,
    PageLimits, Relayed, WantedOrigins,
};
pub use self::caches::remembered::{LoginCursor, LoginEntry, LoginEntryKey, LoginPage};
pub use self::caches::shared_cache::{CacheEntry, CacheTag, SharedCache};
pub use self::clock::{Clock, Instant, Moment, SystemClock, Timestamp};
pub use self::encoding::{Since, is_unset};
pub use self::feature::Feature;
pub use self::logins::address::parse_address;
pub use self::logins::chain::{Chain, Decision, Link, LiveChains, LoginOutcome, LoginStep, StepVerdict};
pub use self::logins::connection::{ConnectionValue, ConnectionValues};
pub use self::logins::deadline::{Deadline, StepLimit};
pub use self::logins::login_test::{LoginTest, LoginTestResult};
pub use self::logins::name_kind::NameKind;
pub use self::logins::provider::{
    BoxFuture, Challenge, ClientIdentity, Credentials, FailureScope, NameProof, Provider, ProviderError, Rejection,
    UserMatch, Verdict,
};
pub use self::logins::reason::Reason;
pub use self::logins::trace::{LoginTrace, Phase, PhaseTimer, StepTimes};
pub use self::rules::permissions::{
    ChainRules, ClientRules, Permission, PermissionOrigin, PermissionSource, client_id_prefix_error,
};
pub use self::rules::rule::{
    ALL_TOPICS, AMQP_PREFIX, Access, AclRule, Action, AmqpRight, ClientNames, EVERYTHING, Placeholders, RESPONSE_TOPIC,
    RuleAction, RulePermission, amqp_level,
};
pub use self::rules::rule_order::RuleStage;
pub use self::rules::rule_set::{GROUPS_ATTRIBUTE, RuleSet, RuleSetKey, RuleSetKind, group_error, groups_in};
pub use self::rules::rule_source::{
    ACL_FILE, Patience, RULES_MECHANISM, STORED_RULES, SourceAnswer, SourceLink, SourcePlace, SourcePurpose,
    SourceReply, SourceRequest, SourceRule, Waiter,
};
pub use self::rules::source_steps::{SourceCall, SourceStep};
pub use self::rules::topic::{covers, overlaps};
pub use self::rules::topic_list::{subscription_list, topic_list};
pub use self::scope::{Adapter, KeyScope};
pub use self::secrets::{ClusterKey, KeyRing, SealingKey, Secret, SharedKeys, without_token, without_tokens_in};
pub use self::settings::{ClusterSettings, NoAuthenticator};
pub use self::status::activity::{Denial, DeniedLogin, FirstLogin, LoginActivity, LoginCounts, LoginDetails};
pub use self::status::cause::FailureCause;
pub use self::status::denied_topics::{DeniedTopic, TopicDenial, TopicRowKey, TopicRows};
pub use self::status::metrics::{LoginMetrics, LoginResult, MetricsSnapshot};
pub use self::status::provider_status::{
    AuthenticatorReport, BackendUsage, CacheUsage, Health, ProviderStatus, TrustedAuthority,
};
pub use self::status::provider_test::ProviderTest;
pub use self::testing::TestClock;
pub use self::users::merge::{StatedFields, UserField};
pub use self::users::namespace::{
    NAMESPACE_ATTRIBUTE, RABBITMQ_TAGS_ATTRIBUTE, RequestedNamespace, UserKind, UserName, UserSource,
    is_reserved_namespace, is_separator, namespace_error,
};
pub use self::users::owner::UserOwner;
pub use self::users::password_record::{PasswordRecord, SEALED_PREFIX};
pub use self::users::user::{CERTIFICATE_RECORD, Rehasher, UserDirectory, UserKey};
pub use self::users::user_fields::{NewUser, UserChange, UserRecord};
pub use self::users::user_history::{LastLogin, OldPassword};
pub use crate::legacy::cache_pages::{CachePage, CachePages};
pub use crate::legacy::grant::Grant;
