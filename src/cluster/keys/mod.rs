//! The root key, the key ring and their rotation.

pub(crate) mod ciphertexts;
pub(crate) mod key_ring;
pub(crate) mod key_rotation;
pub(crate) mod root_keys;
