//! Chooses the cluster of a command from flags, variables, contexts and a running `dev`.

use std::path::PathBuf;

use anyhow::{anyhow, bail};
use portcullis_model::fields::closest;

use super::file::{ClusterContext, Contexts};
use crate::cli::dev::{RunningDev, running_devs};

pub(in crate::cli) const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7600";
/// Names the running `dev`, unless a saved context has this name.
pub(super) const DEV: &str = "dev";

/// The variables that are set and take precedence over contexts.
pub(in crate::cli) fn overriding_variables() -> impl Iterator<Item = String> {
    let names = ["CONTEXT", "ENDPOINT", "API_KEY", "API_KEY_FILE"].map(|name| format!("PORTCULLIS_{name}"));
    names
        .into_iter()
        .filter(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))
}

/// Where the endpoints come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) enum EndpointOrigin {
    /// A flag or a variable.
    Given,
    Context(String),
    /// The `dev` with this folder.
    Dev(PathBuf),
    Default,
}

/// The cluster of a command.
pub(in crate::cli) struct TargetCluster {
    pub(in crate::cli) context: ClusterContext,
    pub(in crate::cli) origin: EndpointOrigin,
    /// Whether the API key comes from a flag or a variable.
    pub(in crate::cli) is_key_given: bool,
}

impl TargetCluster {
    /// The endpoints of `dev` can follow the default one. They belong to another cluster, to which a call must not fail over.
    pub(in crate::cli) fn endpoints_of_one_cluster(&self) -> Vec<String> {
        let mut endpoints = self.context.endpoints.clone();
        let default_listens = || std::net::TcpStream::connect(DEFAULT_ENDPOINT.trim_start_matches("http://")).is_ok();
        if self.origin == EndpointOrigin::Default && endpoints.len() > 1 && default_listens() {
            endpoints.truncate(1);
        }
        endpoints
    }

    /// `given` is what flags and variables say, and `name` the context that they name.
    pub(in crate::cli) fn find(given: ClusterContext, name: Option<&str>, ignores_dev: bool) -> anyhow::Result<Self> {
        let is_complete = name.is_none() && !given.endpoints.is_empty() && given.api_key.is_some();
        let saved = match Contexts::load() {
            Err(_) if is_complete => Contexts::default(),
            saved => saved?,
        };
        let devs = if ignores_dev { Vec::new() } else { running_devs() };
        Self::choose(given, name, &saved, &devs)
    }

    fn choose(
        given: ClusterContext,
        name: Option<&str>,
        saved: &Contexts,
        devs: &[RunningDev],
    ) -> anyhow::Result<Self> {
        let (base, origin) = if !given.endpoints.is_empty() {
            let owner = context_with_endpoints(&given.endpoints, name, saved, devs)?;
            (owner.unwrap_or_default(), EndpointOrigin::Given)
        } else if let Some(name) = name.or(saved.current.as_deref()) {
            named(name, saved, devs)?
        } else {
            without_context(given.api_key.as_deref(), devs)?
        };

        let is_key_given = given.api_key.is_some();
        let context = ClusterContext {
            endpoints: if origin == EndpointOrigin::Given {
                given.endpoints
            } else {
                base.endpoints
            },
            api_key: given.api_key.or(base.api_key),
            ca: given.ca.or(base.ca),
            cert: given.cert.or(base.cert),
            key: given.key.or(base.key),
        };
        Ok(Self {
            context,
            origin,
            is_key_given,
        })
    }
}

/// Finds the context whose key and CA apply to these endpoints. A context's key goes only to its own endpoints.
fn context_with_endpoints(
    endpoints: &[String],
    name: Option<&str>,
    saved: &Contexts,
    devs: &[RunningDev],
) -> anyhow::Result<Option<ClusterContext>> {
    let candidates = if let Some(name) = name {
        let (context, _) = named(name, saved, devs)?;
        vec![context]
    } else {
        let current = saved.current.as_ref().and_then(|name| saved.contexts.get(name));
        let devs = devs.iter().map(|dev| &dev.context);
        current.into_iter().chain(devs).cloned().collect()
    };
    Ok(candidates.into_iter().find(|context| has_endpoints(context, endpoints)))
}

fn has_endpoints(context: &ClusterContext, endpoints: &[String]) -> bool {
    let is_same = |own: &str, other: &str| {
        own.trim_end_matches('/')
            .eq_ignore_ascii_case(other.trim_end_matches('/'))
    };
    endpoints
        .iter()
        .all(|endpoint| context.endpoints.iter().any(|own| is_same(own, endpoint)))
}

fn named(name: &str, saved: &Contexts, devs: &[RunningDev]) -> anyhow::Result<(ClusterContext, EndpointOrigin)> {
    match saved.contexts.get(name) {
        Some(context) => Ok((context.clone(), EndpointOrigin::Context(name.to_owned()))),
        None if name == DEV => only_dev(devs)?.ok_or_else(|| anyhow!("`portcullis dev` does not run. Start it first.")),
        None => Err(unknown_context(name, saved)),
    }
}

fn without_context(api_key: Option<&str>, devs: &[RunningDev]) -> anyhow::Result<(ClusterContext, EndpointOrigin)> {
    let mut default = ClusterContext {
        endpoints: vec![DEFAULT_ENDPOINT.to_owned()],
        ..ClusterContext::default()
    };
    if api_key.is_none() {
        return Ok(only_dev(devs)?.unwrap_or((default, EndpointOrigin::Default)));
    }
    if let Some(dev) = devs.iter().find(|dev| dev.context.api_key.as_deref() == api_key) {
        return Ok((dev.context.clone(), EndpointOrigin::Dev(dev.folder.clone())));
    }
    // Another key can be meant for a node at the default endpoint, so `dev` comes second.
    if let Ok(Some((dev, _))) = only_dev(devs)
        && !has_endpoints(&dev, &default.endpoints)
    {
        default.endpoints.extend(dev.endpoints);
    }
    Ok((default, EndpointOrigin::Default))
}

fn only_dev(devs: &[RunningDev]) -> anyhow::Result<Option<(ClusterContext, EndpointOrigin)>> {
    let dev = match devs {
        [] => return Ok(None),
        [dev] => dev,
        [dev, ..] if dev.is_here => dev,
        _ => {
            let line = |dev: &RunningDev| {
                let endpoint = dev.context.endpoints.first().map_or("", String::as_str);
                format!("\n  --endpoint {endpoint} for `{}`", dev.folder.display())
            };
            let lines: String = devs.iter().map(line).collect();
            bail!("`portcullis dev` runs several times. Choose one:{lines}");
        }
    };
    Ok(Some((dev.context.clone(), EndpointOrigin::Dev(dev.folder.clone()))))
}

pub(super) fn unknown_context(name: &str, saved: &Contexts) -> anyhow::Error {
    let names: Vec<_> = saved.contexts.keys().map(String::as_str).collect();
    match closest(name, &names) {
        Some(meant) => anyhow!("context `{name}` does not exist. Did you mean `{meant}`?"),
        None => anyhow!("context `{name}` does not exist. `portcullis context list` shows all."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(endpoints: &str, key: &str) -> ClusterContext {
        ClusterContext {
            endpoints: endpoints.split_whitespace().map(str::to_owned).collect(),
            api_key: (!key.is_empty()).then(|| key.to_owned()),
            ..ClusterContext::default()
        }
    }

    fn dev(name: &str, is_here: bool) -> RunningDev {
        RunningDev {
            folder: name.into(),
            context: context(name, &format!("{name}-key")),
            is_here,
        }
    }

    /// Endpoints, key and CA, or the error.
    fn chosen(given: (&str, &str), name: Option<&str>, current: Option<&str>, devs: &[RunningDev]) -> String {
        let prod = ClusterContext {
            ca: Some("ca".into()),
            ..context("p1 p2", "prod-key")
        };
        let saved = Contexts {
            current: current.map(str::to_owned),
            contexts: [("prod".into(), prod), ("test".into(), context("t", "test-key"))].into(),
        };
        match TargetCluster::choose(context(given.0, given.1), name, &saved, devs) {
            Ok(TargetCluster { context, .. }) => {
                let parts = context.endpoints.into_iter().chain(context.api_key).chain(context.ca);
                parts.collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn flags_win_and_the_key_of_a_context_goes_only_to_its_own_endpoints() {
        for (given, name, expected) in [
            (("", ""), None, "p1 p2 prod-key ca"),
            (("", "own"), None, "p1 p2 own ca"),
            (("P2/", ""), None, "P2/ prod-key ca"),
            (("other", ""), None, "other"),
            (("p1 other", ""), None, "p1 other"),
            (("other", ""), Some("prod"), "other"),
            (("d", ""), None, "d d-key"),
            (("", ""), Some("test"), "t test-key"),
            (("", ""), Some("dev"), "d d-key"),
            (
                ("", ""),
                Some("prd"),
                "context `prd` does not exist. Did you mean `prod`?",
            ),
        ] {
            assert_eq!(chosen(given, name, Some("prod"), &[dev("d", true)]), expected);
        }
    }

    #[test]
    fn without_a_context_a_running_dev_is_used_but_never_guessed() {
        let chosen = |key, devs: &[RunningDev]| chosen(("", key), None, None, devs);
        assert_eq!(chosen("", &[]), DEFAULT_ENDPOINT);
        assert_eq!(chosen("", &[dev("a", false)]), "a a-key");
        assert_eq!(chosen("", &[dev("a", true), dev("b", false)]), "a a-key");
        let both = [dev("a", false), dev("b", false)];
        assert!(chosen("", &both).contains("--endpoint b for `b`"));
        assert_eq!(chosen("b-key", &both), "b b-key");
        assert_eq!(chosen("own", &both), format!("{DEFAULT_ENDPOINT} own"));
        assert_eq!(chosen("own", &both[..1]), format!("{DEFAULT_ENDPOINT} a own"));
    }
}
