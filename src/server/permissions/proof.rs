//! What a login has proved about the name of its client, as one byte of a ticket.

use portcullis_model::auth::NameProof;
use serde::{Deserialize, Serialize};

/// Older tickets have only the flag `lacks_subject`, which is the lowest bit. They read as logins that prove no sent name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub(crate) struct LoginProof {
    pub(super) name: NameProof,
    /// The rights come from a token without a subject.
    pub(super) lacks_subject: bool,
}

impl Default for LoginProof {
    fn default() -> Self {
        Self {
            name: NameProof::Subject,
            lacks_subject: false,
        }
    }
}

impl From<LoginProof> for u8 {
    fn from(proof: LoginProof) -> Self {
        let name: Self = match proof.name {
            NameProof::Subject => 0,
            NameProof::SentName => 1,
            NameProof::Claim => 2,
            NameProof::Anonymous => 3,
        };
        (name << 1) | Self::from(proof.lacks_subject)
    }
}

impl TryFrom<u8> for LoginProof {
    type Error = &'static str;

    fn try_from(byte: u8) -> Result<Self, Self::Error> {
        let name = match byte >> 1 {
            0 => NameProof::Subject,
            1 => NameProof::SentName,
            2 => NameProof::Claim,
            3 => NameProof::Anonymous,
            _ => return Err("unknown kind of proof"),
        };
        Ok(Self {
            name,
            lacks_subject: byte & 1 == 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_tickets_and_grants_prove_no_sent_name() {
        for byte in 0..8 {
            let proof = LoginProof::try_from(byte).unwrap();
            assert_eq!(u8::from(proof), byte);
            assert_eq!(proof.name == NameProof::Subject, byte < 2);
        }
        assert_eq!(u8::from(LoginProof::default()), 0);
        assert!(LoginProof::try_from(8).is_err());
    }
}
