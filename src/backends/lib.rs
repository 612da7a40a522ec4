//! Kinds of authenticators: their settings, and how they check clients. Also the OpenID provider of the dashboard.

mod access_value;
mod account;
mod acl;
pub mod acl_conf;
mod address;
mod anonymous;
mod backend;
mod builtin;
mod catalog;
mod certificate;
mod cinfo;
mod client_id;
mod client_variables;
mod credential_cache;
mod discovery;
mod draft;
mod egress;
mod emqx_settings;
mod expected;
mod expression;
mod failures;
mod groups;
mod guesses;
mod http;
mod instance;
mod json;
mod jwt;
mod ldap;
mod login_age;
mod mask;
mod mongodb;
mod mysql;
mod namespaces;
mod openid;
mod parsed;
mod passwords;
mod placeholders;
mod pool;
mod postgresql;
mod public_files;
mod reconcile;
mod redis;
mod remote;
mod resilience;
mod scram;
mod secret_folder;
mod secrets;
mod settings;
mod site;
mod sources;
mod spelling;
mod sql;
mod ssl;
mod template;
mod tenants;
mod testing;
mod timeouts;
mod timing;
mod unfilled;

pub use portcullis_model::fields::Violation;

pub use self::acl::{rules as read_rules, rules_to_json};
pub use self::anonymous::anonymous_rights;
pub use self::backend::Context;
pub use self::builtin::{Bootstrap, bootstrap_of};
pub use self::catalog::{BackendInfo, check, check_precondition, is_understood, kind, kinds, user_source};
pub use self::certificate::{certificate_names_user, claimed_name, fill_certificate_names};
pub use self::client_variables::AuthenticatorTexts;
pub use self::credential_cache::CredentialCache;
pub use self::egress::receivers;
pub use self::expression::IN_NETWORK;
pub use self::guesses::{
    Attempt, AttemptResult, GuessCopies, GuessCounts, GuessLimiter, GuessReservation, LimitedAddress, LinkAnswer,
    LinkName, NameLock, limited_network,
};
pub use self::jwt::check_token;
pub use self::jwt::check_token_parts;
pub use self::mask::{HIDDEN, mask_constants, mask_query};
pub use self::openid::{
    CALLBACK_PATH, GrantedRole, OpenIdProvider, Person, ProviderFailure, ProviderResponse, RoleError, RoleGrant,
    SecretAccess, SignInAttempt,
};
pub use self::parsed::ParsedSettings;
pub use self::reconcile::Reconciler;
pub use self::scram::{is_behind_scram_exchange, rewrite_scram_message};
pub use self::secret_folder::{SecretFolder, names_missing_secret};
pub use self::secrets::{SecretReference, named_secrets, names_a_secret};
pub use self::settings::Settings;
pub use self::site::limits::{LimitCause, LinkAtSite, SiteLimit, site_limits};
pub use self::sources::{MAX_RULE_BLOCKS, listed_rules};
pub use self::sql::query_around_scalar;
pub use self::timing::with_dummy_hash;
pub use self::unfilled::unfilled_secrets;
