//! Rules in MongoDB.

use futures_util::TryStreamExt as _;
use mongodb::bson::{Bson, Document};
use mongodb::error::Error;
use portcullis_model::auth::{AuthenticatorKey, Credentials, ProviderError, SourceAnswer};
use portcullis_model::fields::{Fields, KEEPS_SECRETS, Violation, marked};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::MongoSettings;
use super::document::{MAX_DEPTH, to_json};
use super::filter::{self, NameField};
use super::lookup::{MongoCollection, provider_error, stored_names};
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use crate::lookups::acl::UNSUPPORTED_CONDITIONS;
use crate::lookups::template::Placeholder;
use crate::resilience::Lookup;
use crate::settings::expected;
use crate::settings::placeholders::foreign_warning;
use crate::sources::{
    FoundRow, GoAuthAccess, GoAuthTopics, MAX_ROWS, RuleFormat, RuleProvider, SOURCES_SINCE, SourceSettings,
    StaleSettings, TopicKind, bad_row, check_inputs, for_rules, own_rows, read_rows, too_many_rows, unusable_value,
};

const HELP: &[(&str, &str)] = &[
    ("database", "The database with the rules."),
    (
        "collection",
        "Each document is a rule for a `topic`, or for a list of `topics`.",
    ),
    (
        "filter",
        "Finds the documents of a client, such as `{\"username\": \"${username}\"}`.",
    ),
];
const RULE_FIELDS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];
/// In go-auth's documents, this value of `acc` gives all rights.
const ALL_RIGHTS: u64 = 3;

/// # MongoDB rules
/// Rules in a collection. They are read once for a client, and cached.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = for_rules(HELP), transform = marked(KEEPS_SECRETS, &["format", "limit", "skip"]))]
#[schemars(extend(
    "x-summary" = "Finds rules with a filter",
    "x-basic" = [
        "mongo_type", "server", "servers", "replica_set_name", "database", "username", "password", "ssl.enable", "collection", "filter",
    ],
    "x-expects" = expected::rules("Fields"),
    "x-initial" = {"collection": "mqtt_acl", "filter": {"username": "${username}"}},
    "examples" = [{
        "server": "mongodb.internal:27017", "database": "mqtt", "username": "portcullis", "password": "file:mongodb-password",
        "collection": "mqtt_acl", "filter": {"username": "${username}"},
    }],
))]
pub(crate) struct MongoRuleSettings {
    #[serde(flatten)]
    backend: MongoSettings,
    /// # Limit
    /// Optional. Ignores the documents beyond this number.
    #[schemars(range(min = 1, max = 1_000_000))]
    limit: Option<u32>,
    /// # Skip
    /// Ignores this many documents at the start.
    #[schemars(range(min = 0, max = 1_000_000))]
    skip: u64,
    /// # Format
    /// The layout of the data. The manual describes that of go-auth.
    format: RuleFormat,
    #[serde(flatten)]
    source: SourceSettings,
    #[serde(flatten)]
    stale: StaleSettings,
}

impl Fields for MongoRuleSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.stale.apply(&mut self.backend.remote, violations);
        self.backend.check_connection(violations);
        // Without a filter, all clients have the same rules. They must not all be superusers.
        if !self.backend.filter.is_empty() || self.format == RuleFormat::GoAuthSuperuser {
            filter::check(&self.backend.filter, violations);
        }
        check_inputs("filter", &filter::inputs(&self.backend.filter), violations);
    }
}

impl BackendSettings for MongoRuleSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.backend.remote.clone();
        let timeout = self.backend.query_timeout;
        let name_fields = filter::name_fields(&self.backend.filter);
        let rules = MongoRules {
            projection: self.projection(&name_fields),
            name_fields,
            filter_text: serde_json::to_string(&self.backend.filter).unwrap_or_default(),
            server: MongoCollection::new(self.backend, context).map_err(unavailable)?,
            format: self.format,
            limit: self.limit.unwrap_or(u32::MAX).min(MAX_ROWS as u32 + 1),
            skip: self.skip,
        };
        RuleProvider::open(key, rules, &remote, timeout, context)
    }

    fn warnings(&self) -> Vec<String> {
        let MongoSettings { ssl, filter, .. } = &self.backend;
        let mut warnings = ssl.warnings("ssl", ssl.enable);
        warnings.extend(foreign_warning(
            "filter",
            &serde_json::to_string(filter).unwrap_or_default(),
        ));
        if filter.is_empty() {
            warnings.push("`filter` is empty, so every client gets the rules of all documents".to_owned());
        }
        warnings
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(SOURCES_SINCE)
    }
}

impl MongoRuleSettings {
    fn projection(&self, name_fields: &[NameField]) -> Document {
        // A condition that the filter checks has done its job.
        let conditions = UNSUPPORTED_CONDITIONS
            .into_iter()
            .filter(|name| !self.backend.filter.contains_key(*name));
        let fields = match self.format {
            RuleFormat::Emqx | RuleFormat::EmqxStrict => RULE_FIELDS.into_iter().chain(conditions).collect(),
            RuleFormat::GoAuth => vec!["acls.topic", "acls.acc", "topic", "acc"],
            RuleFormat::GoAuthSuperuser => vec!["superuser"],
        };
        let mut projection: Document = fields
            .into_iter()
            .map(|name| (name.to_owned(), Bson::Int32(1)))
            .collect();
        for NameField { path, .. } in name_fields {
            // The server refuses `a.b` beside `a`.
            let overlaps = |one: &str, other: &str| one.strip_prefix(other).is_some_and(|rest| rest.starts_with('.'));
            if !projection
                .keys()
                .any(|other| overlaps(path, other) || overlaps(other, path))
            {
                projection.insert(path, 1);
            }
        }
        if !projection.keys().any(|path| path == "_id" || path.starts_with("_id.")) {
            projection.insert("_id", 0);
        }
        projection
    }
}

struct MongoRules {
    server: MongoCollection,
    projection: Document,
    name_fields: Vec<NameField>,
    filter_text: String,
    format: RuleFormat,
    limit: u32,
    skip: u64,
}

impl MongoRules {
    async fn find(&self, filter: Document) -> Result<Vec<Document>, Error> {
        let collection = self.server.collection().await?;
        let query = collection
            .find(filter)
            .projection(self.projection.clone())
            .skip(self.skip)
            .limit(self.limit.into());
        let cursor = query.max_time(*self.server.settings.query_timeout).await?;
        cursor.try_collect().await
    }
}

impl Lookup for MongoRules {
    type Output = SourceAnswer;

    fn inputs(&self) -> Vec<Placeholder> {
        self.server.inputs()
    }

    async fn look_up(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        let filter = filter::render(&self.server.settings.filter, client);
        let filter = filter.ok_or_else(|| unusable_value("a value is not UTF-8"))?;
        let documents = self.find(filter).await.map_err(|error| provider_error(&error))?;
        if documents.len() > MAX_ROWS {
            return Err(too_many_rows());
        }
        let matching = self.server.settings.name_matching.unwrap_or_default();
        let mut rows = Vec::with_capacity(documents.len());
        for (number, document) in (1..).zip(documents) {
            let mut names = stored_names(&self.name_fields, &document, client);
            // The filter can also ask for a holder that stands for all clients, such as `$all`.
            names.retain(|name| !self.filter_text.contains(&Value::from(name.text.as_str()).to_string()));
            let is_own = matching.is_own_row(&names, client);
            let fields = to_json(&Bson::Document(document), MAX_DEPTH);
            let fields = fields.ok_or_else(|| bad_row(number, "has a value of a type that cannot be read"))?;
            rows.push(FoundRow { number, fields, is_own });
        }
        match self.format {
            RuleFormat::Emqx | RuleFormat::EmqxStrict => read_rows(&rows, self.format),
            RuleFormat::GoAuth => topics_of_go_auth(&rows),
            RuleFormat::GoAuthSuperuser => match own_rows(&rows).next().and_then(|user| user.fields.get("superuser")) {
                Some(Value::Bool(true)) => Ok(SourceAnswer::Allow),
                _ => Ok(SourceAnswer::Ignore),
            },
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        // go-auth needs no collection of common topics, and MongoDB creates it only with its first document.
        if self.format == RuleFormat::GoAuth && self.inputs().is_empty() {
            return self.look_up(&Credentials::default()).await.map(drop);
        }
        self.server.probe().await
    }
}

/// A document is a user with a list `acls`, or one topic for all users.
fn topics_of_go_auth(documents: &[FoundRow]) -> Result<SourceAnswer, ProviderError> {
    let mut topics = GoAuthTopics::default();
    for FoundRow {
        number,
        fields: document,
        ..
    } in own_rows(documents)
    {
        let (items, kind) = match document.get("acls") {
            Some(Value::Array(items)) => (items.as_slice(), TopicKind::Plain),
            _ => (std::slice::from_ref(document), TopicKind::Pattern),
        };
        for item in items {
            let topic = item.get("topic").and_then(Value::as_str).unwrap_or_default();
            let acc = item.get("acc").and_then(Value::as_u64).unwrap_or_default();
            for access in GoAuthAccess::ALL {
                if acc == ALL_RIGHTS || acc == access as u64 {
                    topics.add(access, *number, topic, kind);
                }
            }
        }
    }
    topics.into_answer()
}
