//! The client of a SCRAM exchange (RFC 5802), for test logins.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::error::HashError;
use super::saslprep::{prepare_scram_password, saslprep};
use super::scram::{Scram, ScramHash, ScramKeys, xor};

const NONCE_BYTES: usize = 18;
/// More iterations would allow a malicious server to keep the client busy for minutes.
const MAX_ITERATIONS: u32 = 10_000_000;

/// A client with its password.
pub struct ScramClient {
    hash: ScramHash,
    password: Zeroizing<String>,
    nonce: String,
    /// `client-first-message-bare`.
    first_bare: String,
}

/// The last message of the client, and the response of a server that has the right keys.
pub struct ScramProof {
    /// `client-final-message`.
    pub message: String,
    server_final: String,
}

impl ScramClient {
    /// Creates a client with a random nonce. Fails if SASLprep prohibits the user name.
    pub fn new(hash: ScramHash, username: &str, password: Zeroizing<String>) -> Result<Self, String> {
        let mut bytes = [0; NONCE_BYTES];
        getrandom::fill(&mut bytes).map_err(|why| format!("no random bytes for a nonce: {why}"))?;
        let username = saslprep(username).map_err(|why| format!("the user name {why}"))?;
        let escaped = username.replace('=', "=3D").replace(',', "=2C");
        let nonce = STANDARD.encode(bytes);
        Ok(Self {
            hash,
            password,
            first_bare: format!("n={escaped},r={nonce}"),
            nonce,
        })
    }

    /// `client-first-message`.
    pub fn first(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    /// `client-final-message`, after the server's challenge.
    pub fn prove(&self, challenge: &[u8]) -> Result<ScramProof, String> {
        let challenge = std::str::from_utf8(challenge).map_err(|_| "the server's challenge is not text")?;
        let mut attributes = challenge.split(',');
        let mut next = |name: &str| -> Result<&str, String> {
            attributes
                .next()
                .and_then(|attribute| attribute.strip_prefix(name))
                .ok_or_else(|| format!("the server's challenge lacks `{name}`"))
        };
        let nonce = next("r=")?;
        let salt = next("s=")?;
        let iterations = next("i=")?;

        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err("the server's nonce does not continue the client's".to_owned());
        }
        let salt = STANDARD.decode(salt).map_err(|_| "the server's salt is not base64")?;
        let iterations = iterations
            .parse()
            .map_err(|_| "the server's iteration count is not a number")?;
        if !(1..=MAX_ITERATIONS).contains(&iterations) {
            return Err(format!("the server asks for {iterations} iterations"));
        }

        let parameters = Scram {
            hash: self.hash,
            iterations,
        };
        let without_proof = format!("c={},r={nonce}", STANDARD.encode("n,,"));
        let auth_message = format!("{},{challenge},{without_proof}", self.first_bare);
        let signatures = scram_client_proof(parameters, &salt, self.password.as_bytes(), auth_message.as_bytes())
            .map_err(|error| error.to_string())?;
        Ok(ScramProof {
            message: format!("{without_proof},p={}", STANDARD.encode(signatures.client_proof)),
            server_final: format!("v={}", STANDARD.encode(signatures.server_signature)),
        })
    }
}

impl ScramProof {
    /// Whether the server has proven that it has the keys of the password.
    pub fn is_confirmed_by(&self, server_final: &[u8]) -> bool {
        server_final == self.server_final.as_bytes()
    }
}

/// The values with which both sides of an exchange prove that they know the keys.
pub struct ScramSignatures {
    pub client_proof: Vec<u8>,
    pub server_signature: Vec<u8>,
}

/// Returns the proof of a client, and the signature that it expects from the server.
pub fn scram_client_proof(
    parameters: Scram,
    salt: &[u8],
    password: &[u8],
    auth_message: &[u8],
) -> Result<ScramSignatures, HashError> {
    let hash = parameters.hash;
    let password = prepare_scram_password(password).map_err(HashError::Prohibited)?;
    let ScramKeys { client_key, server_key } = parameters.keys(&password, salt);
    let client_signature = hash.hmac(&hash.stored_key(&client_key), auth_message);
    Ok(ScramSignatures {
        client_proof: xor(&client_key, &client_signature),
        server_signature: hash.hmac(&server_key, auth_message),
    })
}

#[cfg(test)]
mod tests {
    use super::{ScramClient, ScramHash};

    fn client() -> ScramClient {
        // RFC 7677 section 3.
        ScramClient {
            hash: ScramHash::Sha256,
            password: "pencil".to_owned().into(),
            nonce: "rOprNGfwEbeRWgbNEkqO".into(),
            first_bare: "n=user,r=rOprNGfwEbeRWgbNEkqO".into(),
        }
    }

    #[test]
    fn the_messages_of_rfc_7677_are_reproduced() {
        assert_eq!(client().first(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = client().prove(challenge).unwrap();
        assert_eq!(
            proof.message,
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        assert!(proof.is_confirmed_by(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
        assert!(!proof.is_confirmed_by(b"v=AAAA"));
    }

    #[test]
    fn invalid_challenges_are_refused() {
        for challenge in [
            &b""[..],
            b"r=other,s=c2FsdA==,i=4096",
            b"r=rOprNGfwEbeRWgbNEkqO,s=c2FsdA==,i=4096",
            b"r=rOprNGfwEbeRWgbNEkqOx,s=!,i=4096",
            b"r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=0",
            b"r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=4000000000",
            b"r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==",
            b"\xff",
        ] {
            assert!(client().prove(challenge).is_err(), "{challenge:?}");
        }
    }

    #[test]
    fn user_names_are_normalised_and_escaped() {
        let client = ScramClient::new(ScramHash::Sha256, "a=b,\u{2168}", String::new().into()).unwrap();
        assert!(client.first().starts_with("n,,n=a=3Db=2CIX,r="));
        assert!(ScramClient::new(ScramHash::Sha256, "\u{7}", String::new().into()).is_err());
    }
}
