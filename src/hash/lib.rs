//! Password hashing. Each family of hashes has a file.

mod algorithm;
mod argon2;
mod aspnet;
mod bcrypt;
mod conversions;
mod crypt;
mod description;
mod digest;
mod encoding;
mod error;
mod formats;
mod generated;
mod hasher;
mod hivemq;
mod machine;
mod memory;
mod pbkdf2;
mod phpass;
mod pin;
mod queue;
mod saslprep;
mod schemes;
mod scram;
mod scram_client;
mod scrypt;
mod settings;
mod spring;
mod stored;
mod strength;
mod werkzeug;
mod yescrypt;

pub use self::algorithm::Algorithm;
pub use self::digest::{Digest, SaltedDigest};
pub use self::error::HashError;
pub use self::formats::{algorithm_name, is_hash, marked_password, names_algorithm, weakness};
pub use self::generated::{
    PasswordLength, PasswordSeed, generate_password, hash_generated, is_generated, looks_generated, unusable_hash,
};
pub use self::hasher::{HashStats, Hasher, PasswordCheck};
pub use self::machine::memory as memory_limit;
pub use self::pin::pinned_certificate;
pub use self::queue::Lane;
pub use self::saslprep::{prepare_scram_password, saslprep};
pub use self::scram::{Scram, ScramHash, ScramRecord};
pub use self::scram_client::{ScramClient, ScramProof, ScramSignatures, scram_client_proof};
pub use self::settings::Settings;
pub use self::stored::StoredHash;
