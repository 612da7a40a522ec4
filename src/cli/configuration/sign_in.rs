//! Reads and writes the sign-in settings in a file of `apply`.

use pbjson_types::Struct;
use portcullis_client::pb::v1::SignInSettings;
use serde_json::{Value, json};

use super::mistakes::{Field, Mistakes};
use super::place::Place;
use crate::cli::operators::sign_in::provider_struct;

const PROVIDER: &str = "provider";
const ALLOW_PASSWORDS: &str = "allow_passwords";
const REQUIRE_SECOND_FACTOR: &str = "require_second_factor";

pub(super) fn read(place: &Place, value: &Value, mistakes: &mut Mistakes) -> SignInSettings {
    let mut settings = SignInSettings::default();
    for Field { key, place, value } in
        mistakes.fields(place, value, &[PROVIDER, ALLOW_PASSWORDS, REQUIRE_SECOND_FACTOR])
    {
        let switch = value.as_bool().ok_or("must be true or false");
        match key {
            ALLOW_PASSWORDS => settings.allow_passwords = mistakes.take(&place, switch),
            REQUIRE_SECOND_FACTOR => settings.require_second_factor = mistakes.take(&place, switch),
            _ => settings.provider = mistakes.take(&place, provider(value)),
        }
    }
    settings
}

fn provider(value: &Value) -> Result<Struct, String> {
    if !value.is_object() {
        return Err("must have lines of the form `KEY: VALUE`; write `provider: {}` for none".to_owned());
    }
    provider_struct(value.clone()).map_err(|error| error.to_string())
}

pub(super) fn written(settings: &SignInSettings) -> Value {
    let mut provider = serde_json::to_value(&settings.provider).unwrap_or_default();
    provider.sort_all_objects();
    json!({
        PROVIDER: provider,
        ALLOW_PASSWORDS: settings.allow_passwords(),
        REQUIRE_SECOND_FACTOR: settings.require_second_factor(),
    })
}
