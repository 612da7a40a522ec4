//! Finds authenticators and operators by their names, and the name that a misspelt one means.

use anyhow::bail;
use portcullis_backends::kinds;
use portcullis_client::Client;
use portcullis_client::pb::v1::{ListVersionsRequest, Operator};
use portcullis_model::auth::default_id;
use portcullis_model::fields::closest;
use portcullis_model::text::printable;
use tonic::{Code, Status};

use super::authenticators::list_all;
use super::operators::api_keys::list_operators;
use super::options::GlobalOptions;
use super::terminal::output::time;

/// An object that has names beside its id.
pub(super) struct NamedObject {
    id: String,
    /// Suggestions show the first one.
    pub(super) names: Vec<String>,
    /// This text distinguishes the object from others of the same name.
    about: String,
}

impl NamedObject {
    pub(super) fn plain(id: String) -> Self {
        Self {
            names: vec![id.clone()],
            id,
            about: String::new(),
        }
    }

    /// An authenticator with the default id of its type also has the names of that type: `postgresql`, `PostgreSQL`.
    pub(super) fn authenticator(id: &str) -> Self {
        let mut named = Self::plain(id.to_owned());
        if let Some(kind) = kinds()
            .iter()
            .find(|kind| default_id(kind.mechanism, kind.backend) == id)
        {
            // The name of a backend alone means its authenticator.
            let backend = if kind.is_rule_source() { "" } else { kind.backend };
            let names = [backend, kind.title, kind.mechanism].into_iter();
            named
                .names
                .extend(names.filter(|name| !name.is_empty()).map(str::to_owned));
            if kind.backend == "built_in_database" && kind.mechanism != "scram" {
                named.names.extend(["built-in", "builtin"].map(str::to_owned));
            }
        }
        named
    }

    pub(super) fn operator(operator: &Operator) -> Self {
        let role = operator.role().as_str_name().to_ascii_lowercase();
        Self {
            id: operator.id.clone(),
            names: vec![operator.name.clone()],
            about: format!("  {role}, created {}", time(operator.created_at.as_ref())),
        }
    }

    /// Each type of authenticator, under its default id.
    pub(super) fn types() -> Vec<Self> {
        let ids = kinds().iter().map(|kind| default_id(kind.mechanism, kind.backend));
        ids.map(|id| Self::authenticator(&id)).collect()
    }

    fn has_name(&self, name: &str) -> bool {
        self.names.iter().any(|own| own.to_lowercase() == name.to_lowercase())
    }
}

/// The id that a name means. An id comes first, then a name in the same letter case. Fails if several objects have the name.
pub(super) fn find<'a>(name: &str, all: &'a [NamedObject]) -> anyhow::Result<Option<&'a str>> {
    let tests: [&dyn Fn(&NamedObject) -> bool; 3] = [
        &|one| one.id == name,
        &|one| one.names.iter().any(|own| own == name),
        &|one| one.has_name(name),
    ];
    for test in tests {
        match all.iter().filter(|one| test(one)).collect::<Vec<_>>()[..] {
            [] => {}
            [one] => return Ok(Some(&one.id)),
            ref several => {
                let line = |one: &&NamedObject| format!("\n  {}{}", printable(&one.id), one.about);
                let lines: String = several.iter().map(line).collect();
                bail!("`{}` is ambiguous. Use one of these IDs:{lines}", printable(name));
            }
        }
    }
    Ok(None)
}

/// The object whose name or id is most similar.
pub(super) fn suggestion<'a>(name: &str, all: &'a [NamedObject]) -> Option<&'a str> {
    let spellings = |one: &'a NamedObject| {
        let names = one.names.iter().chain([&one.id]).filter(|name| !name.is_empty());
        names.map(move |name| (name.to_lowercase(), one))
    };
    let spellings: Vec<_> = all.iter().flat_map(spellings).collect();
    let known: Vec<_> = spellings.iter().map(|(spelling, _)| spelling.as_str()).collect();
    let meant = closest(&name.to_lowercase(), &known)?;
    let (_, one) = spellings.iter().find(|(spelling, _)| spelling == meant)?;
    one.names.first().map(String::as_str)
}

/// Whether the name can mean an authenticator with another id. Other names need no request.
fn is_name_of_type(name: &str) -> bool {
    let types = NamedObject::types();
    types.iter().all(|one| one.id != name) && types.iter().any(|one| one.has_name(name))
}

pub(super) fn is_denied(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<Status>();
    status.is_some_and(|status| status.code() == Code::PermissionDenied)
}

/// Replaces the name of an authenticator with its id. An unknown name stays, and the node reports it.
pub(super) async fn resolve_authenticator(
    global: &GlobalOptions,
    chain: &str,
    name: &mut String,
) -> anyhow::Result<()> {
    if !is_name_of_type(name) {
        return Ok(());
    }
    let all = match list_all(&global.connect().await?, chain).await {
        // The key is limited to a namespace or to one authenticator.
        Err(error) if is_denied(&error) => {
            if name == "scram" {
                "scram:built_in_database".clone_into(name);
            }
            return Ok(());
        }
        all => all?.authenticators,
    };
    let mut ids: Vec<_> = all.iter().map(|one| one.id.as_str()).collect();
    // Without a chain, the list has the authenticators of all chains, so an ID can repeat.
    ids.sort_unstable();
    ids.dedup();
    replace(
        name,
        &ids.into_iter().map(NamedObject::authenticator).collect::<Vec<_>>(),
    )
}

/// Like [`resolve_authenticator`], for an authenticator that may have been deleted.
pub(super) async fn resolve_with_versions(
    global: &GlobalOptions,
    chain: &str,
    name: &mut String,
) -> anyhow::Result<()> {
    if !is_name_of_type(name) {
        return Ok(());
    }
    let request = ListVersionsRequest {
        chain: chain.to_owned(),
        id: name.clone(),
        ..ListVersionsRequest::default()
    };
    match global.connect().await?.authenticators().list_versions(request).await {
        Err(status) if status.code() == Code::NotFound => resolve_authenticator(global, chain, name).await?,
        _ => return Ok(()),
    }
    replace(name, &NamedObject::types())
}

/// Replaces the name of an operator with its id.
pub(super) async fn resolve_operator(client: &Client, name: &mut String) -> anyhow::Result<()> {
    let all = list_operators(client).await?.operators;
    replace(name, &all.iter().map(NamedObject::operator).collect::<Vec<_>>())
}

fn replace(name: &mut String, all: &[NamedObject]) -> anyhow::Result<()> {
    if let Some(id) = find(name, all)? {
        id.clone_into(name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSTGRESQL: &str = "password_based:postgresql";

    #[test]
    fn an_id_comes_before_a_name_and_a_shared_name_is_refused() {
        let all = [
            POSTGRESQL,
            "password_based:mysql",
            "mysql",
            "password_based:http",
            "scram:http",
        ]
        .map(NamedObject::authenticator);
        for (name, id) in [
            ("postgresql", Some(POSTGRESQL)),
            ("POSTGRESQL", Some(POSTGRESQL)),
            ("mysql", Some("mysql")),
            ("scram", Some("scram:http")),
            ("postgres", None),
            ("", None),
        ] {
            assert_eq!(find(name, &all).unwrap(), id, "{name}");
        }
        let error = find("http", &all).unwrap_err().to_string();
        assert!(error.ends_with("IDs:\n  password_based:http\n  scram:http"), "{error}");
    }

    #[test]
    fn a_near_miss_gets_a_suggestion() {
        let all = [POSTGRESQL, "jwt"].map(NamedObject::authenticator);
        for (name, meant) in [("postgres", Some(POSTGRESQL)), ("jw", Some("jwt")), ("ldap", None)] {
            assert_eq!(suggestion(name, &all), meant, "{name}");
        }
    }
}
