//! What a node has found in a test of the OpenID provider that has not failed.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderTest {
    pub warnings: Vec<String>,
    /// What only a sign-in can show, such as "the redirect URI".
    pub unchecked: Vec<String>,
}
