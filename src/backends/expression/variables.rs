//! The properties of a client that expressions can read.

use std::collections::HashMap;

use cel::common::types::{CelInt, CelMap, CelMapKey, CelString};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use portcullis_model::auth::Credentials;

use super::call::{charge, cost};

type ReadVariable = fn(&Credentials) -> CowVal<'_, '_>;

/// The properties of a client, by our names and by EMQX's where they differ. Absent ones are empty. Secrets are not available.
const VARIABLES: [(&str, ReadVariable); 13] = [
    ("username", |client| string(&client.username)),
    ("client_id", |client| string(&client.client_id)),
    ("clientid", |client| string(&client.client_id)),
    ("listener", |client| string(&client.listener)),
    ("zone", |client| string(&client.zone)),
    ("peer_host", |client| string(&client.peer_host)),
    ("peerhost", |client| string(&client.peer_host)),
    ("peer_port", port),
    ("peerport", port),
    ("cert_common_name", |client| string(&client.cert_common_name)),
    ("cert_subject", |client| string(&client.cert_subject)),
    ("auth_method", |client| string(&client.auth_method)),
    ("client_attrs", attributes),
];

fn string(text: &str) -> CowVal<'_, '_> {
    CowVal::owned(CelString::from(text))
}

fn port(client: &Credentials) -> CowVal<'_, '_> {
    CowVal::owned(CelInt::from(i64::from(client.peer_port)))
}

fn attributes(client: &Credentials) -> CowVal<'_, '_> {
    let entries = client.client_attrs.iter().map(|(key, value)| {
        let value: Box<dyn Val + '_> = Box::new(CelString::from(value.as_str()));
        (CelMapKey::from(key.as_str()), value)
    });
    CowVal::owned(CelMap::from(entries.collect::<HashMap<_, _>>()))
}

/// Checks that a variable exists.
pub(super) fn check_variable(name: &str) -> Result<(), String> {
    if VARIABLES.iter().any(|(known, _)| *known == name) {
        return Ok(());
    }
    Err(match name {
        "password" | "auth_data" | "exchange" => format!("`{name}` is a secret and not available in expressions"),
        "cn" => "use `cert_common_name` instead of `cn`".to_owned(),
        "dn" => "use `cert_subject` instead of `dn`".to_owned(),
        _ => {
            let known = VARIABLES.map(|(known, _)| known).join(", ");
            format!("there is no variable `{name}`; available are {known}")
        }
    })
}

pub(super) struct ClientVariables<'c>(pub(super) &'c Credentials);

impl VariableResolver for ClientVariables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let (_, read) = VARIABLES.iter().find(|(known, _)| *known == name)?;
        let value = read(self.0);
        charge(cost(&*value)).ok()?;
        Some(value)
    }
}
