//! Reads and writes the sites in a file of `apply`.

use std::time::Duration;

use portcullis_client::pb::v1::Site;
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_model::fields::exact_duration;
use serde_json::{Map, Value};

use super::mistakes::{Field, Mistakes};
use super::place::Place;
use crate::cli::options::duration;

pub(super) const SITES_FILE: &str = "sites.yaml";

const NAME: &str = "name";
const CHAIN: &str = "chain";
const NAMESPACE: &str = "namespace";
const GROUPS: &str = "groups";
const SECRETS_OF: &str = "secrets_of";
const MAX_OFFLINE: &str = "max_offline";

/// A site without its own `chain` has that of its file.
pub(super) fn read(place: &Place, value: &Value, chain: &str, mistakes: &mut Mistakes) -> Site {
    let mut site = Site {
        chain: chain.to_owned(),
        ..Site::default()
    };
    // A template that has left a limit empty must not send all users to a site.
    for limit in [NAMESPACE, GROUPS] {
        let is_empty = |value: &Value| value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty);
        if value.get(limit).is_some_and(is_empty) {
            mistakes.add(
                &place.key(limit),
                "is empty: for a site without this limit, leave it out",
            );
        }
    }
    let keys = [NAME, CHAIN, NAMESPACE, GROUPS, SECRETS_OF, MAX_OFFLINE];
    for Field { key, place, value } in mistakes.fields(place, value, &keys) {
        match key {
            NAME => site.name = name(&place, value, mistakes),
            CHAIN => site.chain = name(&place, value, mistakes),
            NAMESPACE => site.namespace = name(&place, value, mistakes),
            GROUPS => site.groups = names(&place, value, mistakes),
            SECRETS_OF => site.secrets_of = names(&place, value, mistakes),
            _ => site.max_offline = mistakes.take(&place, limit(value)).map(Into::into),
        }
    }
    site
}

fn name(place: &Place, value: &Value, mistakes: &mut Mistakes) -> String {
    let text = value.as_str().ok_or("must be text; put a number in quotes");
    mistakes.take(place, text).unwrap_or_default().to_owned()
}

fn names(place: &Place, value: &Value, mistakes: &mut Mistakes) -> Vec<String> {
    let items = mistakes.list(place, value);
    items.iter().map(|(place, item)| name(place, item, mistakes)).collect()
}

fn limit(value: &Value) -> Result<Duration, String> {
    duration(value.as_str().ok_or("must have a unit, as in `30d` or `12h`")?)
}

pub(super) fn written(site: &Site) -> Value {
    let mut fields = Map::new();
    fields.insert(NAME.to_owned(), site.name.as_str().into());
    if site.chain != GLOBAL_CHAIN {
        fields.insert(CHAIN.to_owned(), site.chain.as_str().into());
    }
    if !site.namespace.is_empty() {
        fields.insert(NAMESPACE.to_owned(), site.namespace.as_str().into());
    }
    for (key, names) in [(GROUPS, &site.groups), (SECRETS_OF, &site.secrets_of)] {
        if !names.is_empty() {
            fields.insert(key.to_owned(), names.clone().into());
        }
    }
    if let Some(limit) = site.max_offline.and_then(|limit| Duration::try_from(limit).ok()) {
        fields.insert(MAX_OFFLINE.to_owned(), exact_duration(limit).into());
    }
    Value::Object(fields)
}
