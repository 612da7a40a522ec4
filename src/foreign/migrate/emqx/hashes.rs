//! Turns the secrets in a row of a user into a hash that names its algorithm.

use anyhow::{Context as _, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::Algorithm;
use serde_json::{Map, Value, json};

const DEFAULT_SCRAM_ITERATIONS: u64 = 4096;

pub(super) enum HashScheme {
    Passwords(Algorithm),
    Scram {
        name: &'static str,
        key_bytes: usize,
        iterations: u64,
    },
}

impl HashScheme {
    /// Reads the scheme of an authenticator. Writes EMQX's defaults into the settings, because those here differ.
    pub(super) fn read(mechanism: &str, settings: &mut Map<String, Value>) -> anyhow::Result<Self> {
        if mechanism == "scram" {
            return Self::read_scram(settings);
        }
        let algorithm = settings
            .entry("password_hash_algorithm")
            .or_insert_with(|| json!({"name": "sha256", "salt_position": "prefix"}));
        Algorithm::parse(algorithm).map(Self::Passwords).map_err(|faults| {
            let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
            anyhow!("`password_hash_algorithm`: {}", faults.join("; "))
        })
    }

    fn read_scram(settings: &mut Map<String, Value>) -> anyhow::Result<Self> {
        let is_sha512 = settings.entry("algorithm").or_insert("sha256".into()) == "sha512";
        let iterations = settings
            .entry("iteration_count")
            .or_insert(DEFAULT_SCRAM_ITERATIONS.into());
        Ok(Self::Scram {
            name: if is_sha512 { "SCRAM-SHA-512" } else { "SCRAM-SHA-256" },
            key_bytes: if is_sha512 { 64 } else { 32 },
            iterations: iterations.as_u64().context("`iteration_count` is no number")?,
        })
    }

    pub(super) fn convert(&self, secrets: &[&[u8]]) -> Result<String, String> {
        if let Self::Passwords(algorithm) = self
            && let [hash, salt] = secrets
        {
            let hash = str::from_utf8(hash).map_err(|_| "is no text")?;
            return algorithm.import(hash, salt).map_err(|fault| fault.why);
        }
        if let Self::Scram {
            name,
            key_bytes,
            iterations,
        } = self
            && let [stored_key, server_key, salt] = secrets
            && stored_key.len() == *key_bytes
        {
            return Ok(format!(
                "{name}${iterations}:{}${}:{}",
                STANDARD.encode(salt),
                STANDARD.encode(stored_key),
                STANDARD.encode(server_key)
            ));
        }
        Err("has another length".into())
    }
}
