//! What the leader returns to the node that has proposed a write.

use portcullis_model::auth::encoding;
use portcullis_model::auth::encoding::EncodingError;
use serde::{Deserialize, Serialize};

use super::reply::Outcome;
use crate::command::Command;

/// What the leader knows of an earlier request with the same id.
#[derive(Debug, Serialize, Deserialize)]
pub enum FirstAttempt {
    /// The command of that request, with its secrets encrypted.
    Known(Box<Command>),
    Purged,
}

#[derive(Debug)]
pub struct WriteResponse {
    pub outcome: Outcome,
    /// Set if the outcome is that of an earlier request with the same id. A leader of release 0.1.0 never reports one.
    pub first_attempt: Option<FirstAttempt>,
}

impl WriteResponse {
    /// Encodes for a cluster of this version. A node of release 0.1.0 reads the outcome, and ignores what follows.
    pub fn encode(&self, version: u32) -> Result<Vec<u8>, EncodingError> {
        encoding::encode(version, &(&self.outcome, &self.first_attempt))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, EncodingError> {
        if let Ok(((outcome, first_attempt), _)) = encoding::decode(bytes) {
            return Ok(Self { outcome, first_attempt });
        }
        // A leader of release 0.1.0 sends only the outcome.
        let (outcome, _) = encoding::decode(bytes)?;
        Ok(Self {
            outcome,
            first_attempt: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reply;

    const OUTCOME: Outcome = Outcome {
        revision: 7,
        reply: Reply::Done,
    };

    #[test]
    fn a_response_is_a_pair_in_each_format() {
        let response = WriteResponse {
            outcome: OUTCOME,
            first_attempt: Some(FirstAttempt::Purged),
        };
        for version in [1, 2] {
            let bytes = response.encode(version).unwrap();
            let released = encoding::encode(version, &(OUTCOME, Some(FirstAttempt::Purged))).unwrap();
            assert_eq!(bytes, released);
            let decoded = WriteResponse::decode(&bytes).unwrap();
            assert_eq!(decoded.outcome, OUTCOME);
            assert!(matches!(decoded.first_attempt, Some(FirstAttempt::Purged)));
        }
    }

    #[test]
    fn the_response_of_release_0_1_0_has_only_the_outcome() {
        let decoded = WriteResponse::decode(&encoding::encode(1, &OUTCOME).unwrap()).unwrap();
        assert_eq!(decoded.outcome, OUTCOME);
        assert!(decoded.first_attempt.is_none());
    }
}
