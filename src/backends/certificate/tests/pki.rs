//! Makes certificates and revocation lists in a folder, and opens authenticators with them.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use portcullis_model::auth::{Credentials, Provider, TestClock, Verdict};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{catalog, testing};

/// The clock of the tests starts on 1 January 2031. Certificates are valid from 2030 to 2040, and lists until February 2031.
const NOW_MILLIS: u64 = 1_924_992_000_000;

/// `issue NAME SUBJECT ISSUER EXTENSIONS [OPTION…]` writes a certificate, and a key unless NAME has one. A root is its own issuer.
/// `list NAME ISSUER EXTENSIONS [REVOKED [OPTION…]]` writes a revocation list. `;;` separates extensions.
const FUNCTIONS: &str = r#"
CA='basicConstraints=critical,CA:TRUE'
CLIENT='extendedKeyUsage=clientAuth'
count=4096
configure() {
  : >index
  printf '%s\n' '[req]' distinguished_name=any "string_mask=${STRINGS:-utf8only}" '[ca]' default_ca=own '[own]' database=index \
    new_certs_dir=. serial=serial crlnumber=number default_md=sha256 policy=any '[any]' commonName=optional \
    '[added]' "${1//;;/$'\n'}" >conf
}
key() { openssl genpkey -out "$1.key" -algorithm "$2" -pkeyopt "$3"; }
issue() {
  [ -f "$1.key" ] || key "$1" EC ec_paramgen_curve:P-256
  configure "$4"
  printf '%X\n' "${SERIAL:-$((++count))}" >serial
  local signer=(-cert "$3")
  [ "$1" != "$3" ] || signer=(-selfsign)
  openssl req -new -utf8 -config conf -key "$1.key" -subj "$2" -out request
  openssl ca -batch -preserveDN -notext -config conf -in request -out "$1" "${signer[@]}" -keyfile "$3.key" ${4:+-extensions added} \
    -startdate 20300101000000Z -enddate 20400101000000Z "${@:5}"
}
list() {
  configure "$3"
  echo "${NUMBER:-05}" >number
  local ca=(openssl ca -config conf -cert "$2" -keyfile "$2.key")
  [ -z "$4" ] || "${ca[@]}" -revoke "$4" "${@:5}"
  "${ca[@]}" -gencrl -crlexts added -crl_lastupdate 20301201000000Z -crl_nextupdate 20310201000000Z -out "$1" $SIGNING
}
"#;

pub(super) struct Pki {
    folder: TempDir,
    clock: Arc<TestClock>,
}

impl Pki {
    /// Runs a script that calls [`FUNCTIONS`].
    pub(super) fn new(script: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let output = Command::new("bash")
            .args(["-ec", &format!("{FUNCTIONS}{script}")])
            .current_dir(&folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Self {
            folder,
            clock: Arc::new(TestClock::at(NOW_MILLIS)),
        }
    }

    pub(super) fn pass_days(&self, days: u64) {
        self.clock.correct_wall_clock(Duration::from_secs(days * 86_400));
    }

    /// Joins files, whose names are separated by spaces.
    pub(super) fn read(&self, names: &str) -> String {
        let read = |name| std::fs::read_to_string(self.folder.path().join(name)).unwrap();
        names.split_whitespace().map(read).collect()
    }

    pub(super) fn settings(&self, authorities: &str, lists: &str) -> Value {
        json!({"cacertfile": self.read(authorities), "crlfile": self.read(lists), "require_user": false})
    }

    pub(super) fn trust(&self, authorities: &str, lists: &str) -> Authenticator<'_> {
        self.open(&self.settings(authorities, lists))
    }

    pub(super) fn open(&self, settings: &Value) -> Authenticator<'_> {
        let stored = catalog::check("certificate", "", settings).unwrap();
        let settings = catalog::settings_of(&testing::record("certificate", "", &stored)).unwrap();
        let context = testing::context(&self.clock, self.folder.path());
        Authenticator {
            pki: self,
            provider: settings.open(&testing::key(), &context).unwrap(),
        }
    }

    #[track_caller]
    pub(super) fn assert_refused(&self, authorities: &str, lists: &str, cause: &str) {
        let violations = catalog::check("certificate", "", &self.settings(authorities, lists)).unwrap_err();
        assert!(violations[0].why.contains(cause), "{violations:?}");
    }
}

pub(super) struct Authenticator<'a> {
    pki: &'a Pki,
    pub(super) provider: Arc<dyn Provider>,
}

impl Authenticator<'_> {
    /// The name of the admitted client, or the reason of the denial with its detail.
    fn log_in(&self, certificates: &str) -> Result<String, String> {
        let credentials = Credentials {
            cert_pem: self.pki.read(certificates).into_bytes(),
            ..Credentials::default()
        };
        match self
            .provider
            .authenticate(&credentials)
            .now_or_never()
            .unwrap()
            .unwrap()
        {
            Verdict::Allow(identity) => Ok(identity.subject.unwrap()),
            Verdict::Deny(rejection) | Verdict::Ignore(rejection) => {
                Err(format!("{}: {}", rejection.reason, rejection.detail))
            }
            Verdict::Continue(_) => panic!("a certificate needs no second step"),
        }
    }

    #[track_caller]
    pub(super) fn assert_admits(&self, certificates: &str, name: &str) {
        assert_eq!(self.log_in(certificates), Ok(name.to_owned()), "{certificates}");
    }

    #[track_caller]
    pub(super) fn assert_denies(&self, certificates: &str, cause: &str) {
        let answer = self.log_in(certificates);
        assert!(
            answer.as_ref().is_err_and(|why| why.contains(cause)),
            "{certificates}: {answer:?}"
        );
    }

    #[track_caller]
    pub(super) fn assert_warns(&self, cause: &str) {
        let warning = self.provider.health().error;
        assert!(warning.contains(cause), "{warning}");
    }
}
