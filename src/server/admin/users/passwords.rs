//! New passwords: plain text, a hash, or SCRAM keys. All become a record that can be replicated.

use portcullis_hash::{
    Algorithm, PasswordLength, ScramRecord, generate_password, hash_generated, looks_generated, marked_password,
    prepare_scram_password,
};
use portcullis_model::auth::{PasswordRecord, Secret};
use portcullis_model::fields::Violation;
use portcullis_store::{TypedCommand, WriteOptions, WrittenUser};
use serde_json::Value;

use super::service::UserService;
use crate::admin::context::handle::ReadFor;
use crate::admin::directory::list::User;
use crate::admin::error::{AdminError, LostSecret};

/// A plain password, a hash, or the keys of a SCRAM user. Exactly one must be given.
#[derive(Clone, Debug, Default)]
pub struct NewPassword {
    pub password: Option<Secret>,
    pub password_hash: Option<Secret>,
    /// The salt of a hash is text as its algorithm writes it. The salt of SCRAM keys is base64.
    pub salt: String,
    /// Iterations of PBKDF2, for SCRAM keys.
    pub iterations: Option<u32>,
    /// SCRAM key in base64.
    pub stored_key: Option<Secret>,
    /// SCRAM key in base64.
    pub server_key: Option<Secret>,
    /// JSON as in `password_hash_algorithm`, or a name. Empty: that of the authenticator.
    pub algorithm: String,
    /// The node chooses a password of this length.
    pub generate: Option<PasswordLength>,
    /// A node has suggested `password` in a form, so it needs no slow hash either.
    pub was_generated: bool,
    /// This pins a user of a certificate authenticator to one certificate. Empty: any certificate of the CA.
    pub certificate_sha256: String,
}

/// A valid new password.
pub(crate) enum CheckedPassword {
    /// The password still has to be hashed.
    Plain(Secret, Algorithm),
    Record(PasswordRecord),
}

impl CheckedPassword {
    pub(crate) fn plain(&self) -> Option<Secret> {
        match self {
            Self::Plain(password, _) => Some(password.clone()),
            Self::Record(_) => None,
        }
    }
}

impl NewPassword {
    /// Whether the password is a hash that names its algorithm, so that the settings of the authenticator do not matter.
    pub(crate) fn names_algorithm(&self) -> bool {
        self.password_hash.is_some() && !self.algorithm.is_empty()
    }

    /// The names of the SCRAM fields that are set, except the salt.
    fn scram_fields(&self) -> Vec<&'static str> {
        let fields = [
            ("iterations", self.iterations.is_some()),
            ("stored_key", self.stored_key.is_some()),
            ("server_key", self.server_key.is_some()),
        ];
        fields
            .into_iter()
            .filter_map(|(field, is_set)| is_set.then_some(field))
            .collect()
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.password.is_none() && self.password_hash.is_none() && self.scram_fields().is_empty()
    }

    /// Checks the password for an authenticator that hashes with `default`.
    pub(crate) fn check(&self, default: &Algorithm) -> Result<CheckedPassword, Vec<Violation>> {
        if *default == Algorithm::Certificate {
            return self.check_pin();
        }
        if !self.certificate_sha256.is_empty() {
            return Err(vec![Violation::new(
                "password.certificate_sha256",
                "is for users of a certificate authenticator, and this is another: choose one such as `certificate`",
            )]);
        }
        let suggested = self.was_generated.then(PasswordLength::default);
        if let Some(length) = self.generate.or(suggested)
            && let Some(password) = &self.password
        {
            return Ok(match length.algorithm(default) {
                Some(algorithm) => CheckedPassword::Plain(password.clone(), algorithm),
                None => CheckedPassword::Record(PasswordRecord::new(hash_generated(password.expose()))),
            });
        }
        let algorithm = choose_algorithm(&self.algorithm, default).map_err(in_password)?;
        let has_keys = !self.scram_fields().is_empty();
        match (&self.password, &self.password_hash) {
            (Some(password), None) if !has_keys => self.check_plain(password, algorithm),
            (None, Some(hash)) if !has_keys => self.check_hash(hash, algorithm),
            (None, None) if has_keys => self.check_scram_keys(algorithm),
            _ => {
                let why = "must be one of `password`, `password_hash` with its `salt`, and the keys of a SCRAM user";
                Err(vec![Violation::new("password", why)])
            }
        }
    }

    fn check_hash(&self, hash: &Secret, algorithm: Algorithm) -> Result<CheckedPassword, Vec<Violation>> {
        let text = std::str::from_utf8(hash.expose());
        if let Some(password) = text.ok().and_then(marked_password) {
            return self.check_plain(&Secret::new(password), algorithm);
        }
        let text = text.map_err(|_| Violation::new("password_hash", "must be text"));
        let record = text.and_then(|text| algorithm.import(text, &self.salt));
        let record = record.map_err(|violation| in_password(vec![violation]))?;
        Ok(CheckedPassword::Record(PasswordRecord::new(record)))
    }

    fn check_scram_keys(&self, algorithm: Algorithm) -> Result<CheckedPassword, Vec<Violation>> {
        let Algorithm::Scram(scram) = algorithm else {
            let why = "is for users of a SCRAM authenticator, and this is another";
            let violations = self.scram_fields().into_iter().map(|field| Violation::new(field, why));
            return Err(in_password(violations.collect()));
        };
        let [stored_key, server_key] =
            [&self.stored_key, &self.server_key].map(|key| key.as_ref().map_or(&[][..], Secret::expose));
        let salt = self.salt.as_bytes();
        let record = ScramRecord::from_base64(scram.hash, self.iterations, salt, stored_key, server_key);
        let record = record.map_err(in_password)?;
        Ok(CheckedPassword::Record(PasswordRecord::new(record.encode())))
    }

    fn check_pin(&self) -> Result<CheckedPassword, Vec<Violation>> {
        if self.password.is_some() || !self.scram_fields().is_empty() {
            return Err(vec![Violation::new(
                "password",
                "must be empty: a user of a certificate authenticator has none",
            )]);
        }
        let text = match &self.password_hash {
            Some(hash) => String::from_utf8_lossy(hash.expose()),
            None => self.certificate_sha256.as_str().into(),
        };
        let record = Algorithm::Certificate
            .import(&text, "")
            .map_err(|fault| vec![Violation::new("password.certificate_sha256", fault.why)])?;
        Ok(CheckedPassword::Record(PasswordRecord::new(record)))
    }

    fn check_plain(&self, password: &Secret, algorithm: Algorithm) -> Result<CheckedPassword, Vec<Violation>> {
        let mut violations = Vec::new();
        if !self.salt.is_empty() {
            let why = "must be empty for a plain password: a new salt is generated";
            violations.push(Violation::new("password.salt", why));
        }
        let length = password.expose().len();
        let limit = algorithm.longest_password();
        if length == 0 {
            violations.push(Violation::new("password", "must not be empty"));
        } else if length > limit {
            let why = format!("has more than the {limit} bytes that the algorithm takes");
            violations.push(Violation::new("password", why));
        } else if algorithm.is_scram() {
            let error = prepare_scram_password(password.expose()).err();
            if let Some(why) = error {
                violations.push(Violation::new("password", why));
            }
        }
        if violations.is_empty() {
            Ok(CheckedPassword::Plain(password.clone(), algorithm))
        } else {
            Err(violations)
        }
    }

    /// The violations of everything but a plain password: a SCRAM database and one for passwords have no hash format in common.
    pub(crate) fn check_is_plain(&self) -> Vec<Violation> {
        let mut fields = self.scram_fields();
        if self.password_hash.is_some() {
            fields.push("password_hash");
        }
        if !self.algorithm.is_empty() {
            fields.push("algorithm");
        }
        let why = "must be empty: a SCRAM database and one for passwords only share plain passwords";
        in_password(fields.into_iter().map(|field| Violation::new(field, why)).collect())
    }
}

fn is_about_request_id(error: &AdminError) -> bool {
    let AdminError::Invalid(violations) = error else {
        return false;
    };
    violations.iter().any(|violation| violation.field == "request_id")
}

fn in_password(violations: Vec<Violation>) -> Vec<Violation> {
    let within = violations.into_iter().map(|violation| violation.within("password"));
    within.collect()
}

/// The algorithm that a request names, as JSON or by its name. Empty: that of the authenticator.
pub(crate) fn choose_algorithm(requested: &str, default: &Algorithm) -> Result<Algorithm, Vec<Violation>> {
    let requested = requested.trim();
    if requested.is_empty() {
        return Ok(default.clone());
    }
    let algorithm = match default {
        Algorithm::Certificate => return Ok(Algorithm::Certificate),
        // Only the hash function can be chosen: records of other algorithms would not work with SCRAM.
        Algorithm::Scram(scram) => scram
            .with_hash(requested)
            .map(Algorithm::Scram)
            .map_err(|fault| vec![fault]),
        _ if requested.starts_with('{') => match serde_json::from_str(requested) {
            Ok(json) => Algorithm::parse(&json),
            Err(error) => Err(vec![Violation::new("", format!("is not JSON: {error}"))]),
        },
        _ => Algorithm::parse(&Value::String(requested.to_owned())),
    };
    algorithm.map_err(|violations| violations.into_iter().map(|fault| fault.within("algorithm")).collect())
}

impl UserService {
    /// Fills in the password if the request asks for a generated one, and returns it.
    pub(crate) async fn generate(&self, new: &mut NewPassword) -> Result<Option<Secret>, AdminError> {
        let text = new
            .password
            .as_ref()
            .and_then(|password| str::from_utf8(password.expose()).ok());
        // Release 0.1.0 cannot check the fast hash.
        new.was_generated = new.was_generated
            && text.is_some_and(|text| looks_generated(text, PasswordLength::default()))
            && !self.context.has_first_version();
        let Some(length) = new.generate else {
            return Ok(None);
        };
        if !new.is_missing() || !new.salt.is_empty() || !new.algorithm.is_empty() {
            return Err(AdminError::invalid(
                "password.generate",
                "cannot be used together with a password, a hash or an algorithm",
            ));
        }
        self.context
            .require_finalised("generated passwords need", ReadFor::Change)
            .await?;
        new.password = Some(Secret::new(generate_password(length)?.as_str()));
        Ok(new.password.clone())
    }

    /// Commits a change of a user, and returns the user with its generated password.
    pub(crate) async fn write_user(
        &self,
        options: &WriteOptions,
        command: impl TypedCommand<Reply = WrittenUser>,
        plain: &[Option<Secret>],
        generated: Option<Secret>,
    ) -> Result<User, AdminError> {
        let written = self.context.write_with_passwords(options, command, plain).await;
        if generated.is_some() && written.as_ref().is_err_and(is_about_request_id) {
            return Err(LostSecret::Password.error(options));
        }
        let user = self.directory.user_from_outcome(options, written?)?;
        Ok(User { generated, ..user })
    }

    /// Hashes a plain password on the hashing threads.
    pub(crate) async fn hash_password(&self, password: CheckedPassword) -> Result<PasswordRecord, AdminError> {
        match password {
            CheckedPassword::Record(record) => Ok(record),
            CheckedPassword::Plain(password, algorithm) => {
                // The box keeps the future small for users that come with a hash.
                let hash = Box::pin(self.context.hasher.hash(&algorithm, password.expose())).await?;
                Ok(PasswordRecord::new(hash))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use portcullis_hash::Scram;

    use super::*;

    fn plain(password: &str) -> NewPassword {
        NewPassword {
            password: Some(Secret::new(password)),
            ..NewPassword::default()
        }
    }

    fn hash(hash: &str, salt: &str, algorithm: &str) -> NewPassword {
        NewPassword {
            password_hash: Some(Secret::new(hash)),
            salt: salt.into(),
            algorithm: algorithm.into(),
            ..NewPassword::default()
        }
    }

    /// The user of RFC 7677 section 3.
    fn scram_keys() -> NewPassword {
        NewPassword {
            salt: "W22ZaJ0SNY7soEsUEjb6gQ==".into(),
            iterations: Some(4096),
            stored_key: Some(Secret::new("WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=")),
            server_key: Some(Secret::new("wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=")),
            ..NewPassword::default()
        }
    }

    fn scram() -> Algorithm {
        Algorithm::Scram(Scram::default())
    }

    /// The record of a hash or of keys.
    fn record(password: &NewPassword, algorithm: &Algorithm) -> String {
        match password.check(algorithm) {
            Ok(CheckedPassword::Record(record)) => record.expose().to_owned(),
            Ok(CheckedPassword::Plain(..)) => panic!("it would be hashed"),
            Err(violations) => panic!("{violations:?}"),
        }
    }

    fn violations(password: &NewPassword, algorithm: &Algorithm) -> Vec<Violation> {
        password.check(algorithm).err().unwrap()
    }

    fn faulty_fields(password: &NewPassword, algorithm: &Algorithm) -> Vec<String> {
        let violations = violations(password, algorithm).into_iter();
        violations.map(|violation| violation.field).collect()
    }

    #[test]
    fn an_algorithm_is_given_as_json_or_by_name() {
        let default = Algorithm::recommended();
        let name = choose_algorithm("bcrypt", &default).unwrap();
        assert_eq!(choose_algorithm(r#"{"name": "bcrypt"}"#, &default), Ok(name));
        for wrong in ["{oops", "rot13"] {
            let violations = choose_algorithm(wrong, &default).unwrap_err();
            assert!(violations[0].field.starts_with("algorithm"), "{violations:?}");
        }
    }

    #[test]
    fn exactly_one_of_password_hash_and_keys_must_be_given() {
        let password_and_hash = NewPassword {
            password: Some(Secret::new("x")),
            ..hash("y", "", "")
        };
        let hash_and_keys = NewPassword {
            password_hash: Some(Secret::new("y")),
            ..scram_keys()
        };
        for password in [password_and_hash, hash_and_keys, NewPassword::default()] {
            assert_eq!(faulty_fields(&password, &Algorithm::recommended()), ["password"]);
        }
    }

    #[test]
    fn a_password_that_the_algorithm_cannot_take_is_refused_before_it_is_hashed() {
        let bcrypt = Algorithm::parse(&"bcrypt".into()).unwrap();
        assert!(plain(&"x".repeat(72)).check(&bcrypt).is_ok());
        for password in ["", &"x".repeat(73)] {
            assert_eq!(faulty_fields(&plain(password), &bcrypt), ["password"]);
        }
        let password = plain("\u{202e}hunter2");
        let violations = violations(&password, &scram());
        assert_eq!(violations[0].field, "password");
        assert!(violations[0].why.contains("SASLprep") && !violations[0].why.contains("hunter2"));
        assert!(password.check(&Algorithm::recommended()).is_ok());
    }

    #[test]
    fn a_hash_is_not_hashed_again() {
        let digest = hash(&"ab".repeat(32), "salt", "sha256");
        assert!(record(&digest, &Algorithm::recommended()).starts_with("$sha256$"));
        let ssha = "{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi";
        for algorithm in ["", "plain", "bcrypt"] {
            assert_eq!(record(&hash(ssha, "", algorithm), &Algorithm::recommended()), ssha);
        }
    }

    #[test]
    fn a_password_that_is_marked_as_plain_is_hashed() {
        let checked = hash("{noop}hunter2", "", "").check(&Algorithm::recommended());
        assert_eq!(checked.unwrap().plain().unwrap().expose(), b"hunter2");
    }

    #[test]
    fn a_hash_that_is_too_expensive_is_refused_without_being_quoted() {
        let violations = violations(&hash("$6$rounds=999999999$salt$", "", ""), &Algorithm::recommended());
        assert_eq!(violations[0].field, "password.password_hash");
        assert!(violations[0].why.contains("1000000") && !violations[0].why.contains("salt$"));
    }

    #[test]
    fn keys_are_stored_in_the_format_of_rfc_5803() {
        let stored = record(&scram_keys(), &scram());
        assert!(stored.starts_with("SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d"));
        assert_eq!(record(&hash(&stored, "", ""), &scram()), stored);
    }

    #[test]
    fn all_invalid_keys_are_reported() {
        let wrong = NewPassword {
            iterations: Some(0),
            stored_key: Some(Secret::new("ab")),
            ..NewPassword::default()
        };
        let fields = ["iterations", "salt", "stored_key", "server_key"].map(|field| format!("password.{field}"));
        assert_eq!(faulty_fields(&wrong, &scram()), fields);
        let other = NewPassword {
            algorithm: "sha512".into(),
            ..scram_keys()
        };
        assert_eq!(faulty_fields(&other, &scram()), fields[2..]);
    }

    #[test]
    fn only_scram_users_have_keys_and_they_have_no_other_hash() {
        assert_eq!(
            faulty_fields(&scram_keys(), &Algorithm::recommended()),
            ["password.iterations", "password.stored_key", "password.server_key"]
        );
        let digest = "ab".repeat(32);
        for (password, field) in [
            (hash(&digest, "salt", ""), "password.password_hash"),
            (hash(&digest, "", ""), "password.password_hash"),
            (hash(&digest, "", "argon2id"), "password.algorithm"),
        ] {
            assert_eq!(faulty_fields(&password, &scram()), [field]);
        }
    }
}
