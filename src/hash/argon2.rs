//! Argon2. New hashes are argon2id; argon2i and argon2d can be checked.

use std::ops::RangeInclusive;

use ::argon2::{Algorithm as Variant, Argon2, Block, Params, Version};
use portcullis_model::fields::{Fields, Violation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::encoding::{HashParts, Parsed, from_base64, parameter, split, to_base64};
use super::error::HashError;

const MEMORY_KIB: RangeInclusive<u32> = 8..=1 << 20;
const ITERATIONS: RangeInclusive<u32> = 1..=100;
const PARALLELISM: RangeInclusive<u32> = 1..=64;
const MIN_KIB_PER_LANE: u32 = 8;
/// OWASP considers these pairs of memory (KiB) and passes equally strong. Settings should reach one pair.
const ADVISED: [(u32, u32); 5] = [(47_104, 1), (19_456, 2), (12_288, 3), (9_216, 4), (7_168, 5)];
/// The maximum of memory times passes, in KiB.
const MAX_WORK: u32 = 4 << 20;
/// Lengths in the strings of other programs.
const HASH_BYTES: RangeInclusive<usize> = 4..=128;
const SALT_BYTES: RangeInclusive<usize> = 8..=128;

/// Named parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"": "None", "interactive": "Interactive (12 MiB)", "default": "Default (19 MiB)", "hardened": "Hardened (64 MiB)"}))]
enum Argon2Preset {
    /// Less memory for each login: 12 MiB, 3 passes (as strong as the default according to OWASP).
    Interactive,
    /// OWASP's first choice: 19 MiB, 2 passes.
    Default,
    /// RFC 9106's second choice: 64 MiB, 3 passes, 4 lanes.
    Hardened,
}

impl Argon2Preset {
    const fn parameters(self) -> Argon2id {
        match self {
            Self::Interactive => Argon2id {
                memory_kib: 12_288,
                iterations: 3,
                parallelism: 1,
            },
            Self::Default => Argon2id {
                memory_kib: 19_456,
                iterations: 2,
                parallelism: 1,
            },
            Self::Hardened => Argon2id {
                memory_kib: 65_536,
                iterations: 3,
                parallelism: 4,
            },
        }
    }
}

/// argon2id with its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Argon2id {
    /// # Memory (KiB)
    /// Memory for one hash.
    #[schemars(range(min = *MEMORY_KIB.start(), max = *MEMORY_KIB.end()))]
    pub memory_kib: u32,
    /// # Passes
    /// How often the memory is filled.
    #[schemars(range(min = *ITERATIONS.start(), max = *ITERATIONS.end()))]
    pub iterations: u32,
    /// # Lanes
    /// Independent parts of the memory.
    #[schemars(range(min = *PARALLELISM.start(), max = *PARALLELISM.end()))]
    pub parallelism: u32,
}

impl Default for Argon2id {
    fn default() -> Self {
        Self::RECOMMENDED
    }
}

/// argon2id in settings.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Argon2Settings {
    /// # Preset
    /// Sets all other parameters.
    #[serde(skip_serializing)]
    preset: Option<Argon2Preset>,
    #[serde(flatten)]
    pub(super) parameters: Argon2id,
}

impl Fields for Argon2Settings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if let Some(preset) = self.preset {
            if self.parameters != Argon2id::default() {
                let why = "sets memory_kib, iterations and parallelism: give either the preset or them";
                violations.push(Violation::new("preset", why));
            }
            self.parameters = preset.parameters();
        }
        let parameters = self.parameters;
        if parameters.memory_kib < MIN_KIB_PER_LANE * parameters.parallelism {
            let why = "must be at least 8 for each lane of `parallelism`";
            violations.push(Violation::new("memory_kib", why));
        }
        if parameters.work() > MAX_WORK {
            let max = MAX_WORK / parameters.memory_kib;
            let why = format!("must be at most {max} with this much memory");
            violations.push(Violation::new("iterations", why));
        }
    }
}

impl Argon2id {
    pub(super) const RECOMMENDED: Self = Argon2Preset::Default.parameters();

    pub(super) const fn work(self) -> u32 {
        self.memory_kib.saturating_mul(self.iterations)
    }

    pub(super) fn warnings(self) -> Vec<String> {
        let memory_kib = self.memory_kib;
        let iterations = self.iterations;
        let mut advised = ADVISED.into_iter();
        if advised.any(|(min_memory, min_iterations)| memory_kib >= min_memory && iterations >= min_iterations) {
            return Vec::new();
        }
        vec![format!(
            "{memory_kib} KiB and {iterations} passes are too little to slow guessing down; the preset `default` is enough"
        )]
    }

    /// A PHC string: `$argon2id$v=19$m=19456,t=2,p=1$<salt>$<hash>`, with base64.
    pub(super) fn encode(self, salt: &[u8], hash: &[u8]) -> String {
        let Self {
            memory_kib,
            iterations,
            parallelism,
        } = self;
        let salt = to_base64(salt);
        let hash = to_base64(hash);
        format!("$argon2id$v=19$m={memory_kib},t={iterations},p={parallelism}${salt}${hash}")
    }
}

/// Argon2 in any variant and version.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Argon2Function {
    pub(super) parameters: Argon2id,
    variant: Variant,
    version: Version,
}

impl From<Argon2id> for Argon2Function {
    fn from(parameters: Argon2id) -> Self {
        Self {
            parameters,
            variant: Variant::Argon2id,
            version: Version::V0x13,
        }
    }
}

impl Argon2Function {
    pub(super) fn compute(
        self,
        password: &[u8],
        salt: &[u8],
        length: usize,
        memory: &mut Vec<Block>,
    ) -> Result<Vec<u8>, HashError> {
        let unusable = |error| HashError::unusable(format!("argon2: {error}"));
        let Argon2id {
            memory_kib,
            iterations,
            parallelism,
        } = self.parameters;
        let params = Params::new(memory_kib, iterations, parallelism, Some(length)).map_err(unusable)?;
        if memory.len() < params.block_count() {
            // Growing would hold the old and the new memory at once.
            *memory = Vec::new();
            memory.resize(params.block_count(), Block::new());
        }
        let mut hash = vec![0; length];
        Argon2::new(self.variant, self.version, params)
            .hash_password_into_with_memory(password, salt, &mut hash, memory)
            .map_err(unusable)?;
        Ok(hash)
    }
}

/// Parses the fields of a PHC string after the variant. The limits prevent expensive checks of hashes of other programs.
pub(super) fn parse(variant: Variant, fields: &str) -> Parsed<Argon2Function> {
    let malformed = || HashError::unusable("an Argon2 hash has the form `$argon2id$v=19$m=…,t=…,p=…$salt$hash`");
    // Strings of the first version have no `v=`.
    let (version, fields) = match fields.strip_prefix("v=").and_then(|fields| fields.split_once('$')) {
        Some(("19", fields)) => (Version::V0x13, fields),
        Some(("16", fields)) => (Version::V0x10, fields),
        Some(_) => return Err(HashError::unusable("its Argon2 version is unknown")),
        None => (Version::V0x10, fields),
    };
    let [cost, salt, hash] = split(fields).ok_or_else(malformed)?;
    let parameters =
        parse_cost(cost).ok_or_else(|| HashError::unusable("its Argon2 cost is missing or out of range"))?;
    let salt = from_base64(salt)?;
    let hash = from_base64(hash)?;
    if !SALT_BYTES.contains(&salt.len()) || !HASH_BYTES.contains(&hash.len()) {
        return Err(malformed());
    }
    let function = Argon2Function {
        parameters,
        variant,
        version,
    };
    Ok(HashParts {
        parameters: function,
        salt,
        hash,
    })
}

fn parse_cost(text: &str) -> Option<Argon2id> {
    let mut fields = text.splitn(3, ',');
    let cost = Argon2id {
        memory_kib: parameter(fields.next()?, "m", &MEMORY_KIB)?,
        iterations: parameter(fields.next()?, "t", &ITERATIONS)?,
        parallelism: parameter(fields.next()?, "p", &PARALLELISM)?,
    };
    if cost.memory_kib < MIN_KIB_PER_LANE * cost.parallelism || cost.work() > MAX_WORK {
        return None;
    }
    Some(cost)
}

#[cfg(test)]
mod tests {
    use super::{Argon2Function, Argon2Preset, Argon2id};
    use crate::StoredHash;

    fn verify(hash: &str, password: &str) -> bool {
        let stored = StoredHash::parse(hash).unwrap();
        stored.verify(password.as_bytes(), &mut Vec::new()).unwrap()
    }

    /// From test.c of the reference implementation.
    #[test]
    fn published_argon2_hashes_are_verified() {
        for hash in [
            "$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc",
            "$argon2id$v=19$m=256,t=2,p=2$c29tZXNhbHQ$bQk8UB/VmZZF4Oo79iDXuL5/0ttZwg2f/5U52iv1cDc",
            "$argon2i$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$wWKIMhR9lyDFvRz9YTZweHKfbftvj+qf+YFY4NeBbtA",
        ] {
            assert!(verify(hash, "password"), "{hash}");
            assert!(!verify(hash, "differentpassword"));
        }
    }

    #[test]
    fn memory_of_a_larger_hash_can_be_reused() {
        let small = Argon2id {
            memory_kib: 8,
            iterations: 1,
            parallelism: 1,
        };
        let mut memory = Vec::new();
        let mut hash = |parameters: Argon2id| {
            let function = Argon2Function::from(parameters);
            function.compute(b"password", b"saltsalt", 32, &mut memory).unwrap()
        };
        let first = hash(small);
        hash(Argon2Preset::Interactive.parameters());
        assert_eq!(hash(small), first);
    }

    #[test]
    fn argon2_hashes_that_are_too_expensive_are_refused() {
        let parse = |text: String| StoredHash::parse(&text);
        for cost in [
            "m=4294967295,t=2,p=1",
            "m=256,t=1000000,p=1",
            "m=8,t=1,p=2",
            "m=256,t=0,p=1",
            "m=256",
            "m=+256,t=2,p=1",
            "m=256,t=2,p=65",
            "m=1048577,t=1,p=1",
            "m=1048576,t=5,p=1",
        ] {
            let text = format!("$argon2id$v=19${cost}$c29tZXNhbHQ$bQk8UB/VmZZF4Oo79iDXuA");
            assert!(parse(text).is_err(), "{cost}");
        }
        assert!(parse("$argon2id$v=19$m=1048576,t=4,p=1$c29tZXNhbHQ$bQk8UB/VmZZF4Oo79iDXuA".to_owned()).is_ok());
        for (salt, hash) in [(8, 3), (8, 129), (7, 32), (129, 32)] {
            let digits = |bytes: usize| "A".repeat((bytes * 8).div_ceil(6));
            let text = format!("$argon2id$v=19$m=8,t=1,p=1${}${}", digits(salt), digits(hash));
            assert!(parse(text).is_err(), "{salt}, {hash}");
        }
    }
}
