//! Which certificates of OpenSSL are accepted. Handshakes with real servers are tested in `cluster-tests`.

#[expect(unreachable_pub, reason = "the tests with real servers use the same certificates")]
#[path = "../../../../cluster-tests/src/servers/openssl.rs"]
mod openssl;

use std::time::Duration;

use portcullis_model::fields;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::json;

use self::openssl::OpenSslFiles;
use super::Verify::{VerifyCa, VerifyNone, VerifyPeer};
use super::{Ssl, TlsMaterial, Verify, explain_tls_error};

const DAY: u64 = 86_400;

#[test]
fn certificates_of_the_database_manuals_are_accepted_and_forged_ones_are_not() {
    let files = OpenSslFiles::create().unwrap();
    let material = |verify: Verify, trusted: &str, name: &str| TlsMaterial {
        verify,
        server_name: name.to_owned(),
        authorities: files.read(trusted).unwrap(),
        certificate: String::new(),
        key: String::new(),
    };
    let error_of = |material: &TlsMaterial, shown: &str, days: u64| {
        let pem = files.read(shown).unwrap();
        let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect();
        let name = ServerName::try_from(material.valid_server_name().unwrap_or("localhost")).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() + days * DAY));
        let verifier = material.verifier(&default_provider()).unwrap();
        let verified = verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], now);
        verified.err().map(|error| explain_tls_error(error.to_string()))
    };
    let unknown = Some("no trusted CA");
    let misnamed = Some("does not have its host name");
    for (verify, trusted, name, shown, expected) in [
        (VerifyPeer, "self-signed.crt", "", "self-signed.crt", None),
        (VerifyPeer, "self-signed.crt", "db.example", "self-signed.crt", misnamed),
        (
            VerifyPeer,
            "root.crt",
            "",
            "self-signed.crt",
            Some("certificate of a CA"),
        ),
        (VerifyPeer, "root.crt", "", "server.crt", None),
        (VerifyPeer, "root.crt", "db.example", "server.crt", misnamed),
        (VerifyPeer, "root.crt", "", "client.crt", misnamed),
        (VerifyCa, "root.crt", "", "client.crt", None),
        (VerifyCa, "impostor.crt", "", "server.crt", unknown),
        (VerifyCa, "impostor.crt", "", "version-3.crt", unknown),
        (VerifyNone, "impostor.crt", "", "server.crt", None),
        (
            VerifyPeer,
            "root.crt",
            "",
            "below-intermediate.crt intermediate.crt",
            None,
        ),
        (VerifyPeer, "root.crt", "", "below-intermediate.crt", unknown),
        (
            VerifyPeer,
            "impostor.crt",
            "",
            "below-intermediate.crt intermediate.crt root.crt",
            unknown,
        ),
        (VerifyPeer, "root.crt", "", "below-client.crt client.crt", Some("")),
        (VerifyPeer, "root.crt", "", "below-limited.crt limited.crt", Some("")),
        (VerifyPeer, "root.crt", "one.db.example", "version-3.crt", None),
        (VerifyPeer, "root.crt", "a.b.db.example", "version-3.crt", misnamed),
        (VerifyPeer, "mysql-ca.crt", "", "mysql.crt", None),
        (VerifyPeer, "root.crt", "", "mysql.crt", unknown),
    ] {
        let material = material(verify, trusted, name);
        let error = error_of(&material, shown, 1);
        let is_expected = match (&error, expected) {
            (Some(error), Some(words)) => error.contains(words),
            (error, words) => error.is_none() && words.is_none(),
        };
        assert!(is_expected, "{shown} with {verify:?}, {trusted}, {name:?}: {error:?}");
        if error.is_none() && verify != VerifyNone {
            assert!(error_of(&material, shown, 31).unwrap().contains("Renew it"), "{shown}");
        }
    }
    for (key, is_its_key) in [("other.key", true), ("leaf.key", false)] {
        let client = TlsMaterial {
            certificate: files.read("client.crt").unwrap(),
            key: files.read(key).unwrap(),
            ..material(VerifyPeer, "root.crt", "")
        };
        assert_eq!(client.client_config().is_ok(), is_its_key);
    }
}

#[test]
fn pem_is_repaired_in_the_settings_and_in_files_of_any_size() {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = own.cert.pem();
    let key = own.signing_key.serialize_pem();
    let inline = json!({"certfile": certificate.replace('\n', "\\n"), "keyfile": key.replace('\n', " "), "verify": "verify_none"});
    let stored = fields::to_json(&fields::read::<Ssl>(&inline).unwrap());
    assert_eq!(stored["certfile"], certificate.trim_end());
    assert_eq!(stored["keyfile"], key.trim_end());

    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    // As large as the bundle of Debian.
    write("ca", &format!("\u{feff}{}", certificate.repeat(400)));
    write("both", &format!("{key}{certificate}").replace('\n', "\r\n  "));
    let named = json!({"cacertfile": "file:ca", "certfile": "file:both", "keyfile": "file:both"});
    let ssl = fields::read::<Ssl>(&named).unwrap();
    let material = ssl.material(&folder.path().into()).unwrap();
    assert_eq!(material.verifier(&default_provider()).unwrap().roots.len(), 400);
    assert!(material.client_config().is_ok());

    write(
        "both",
        &format!("{certificate}{}", key.replace('\n', " ").replace("-----END", "")),
    );
    let error = ssl.client(&folder.path().into()).err().unwrap();
    assert_eq!(
        error,
        "`keyfile` is incomplete: a section has no line `-----END …-----`"
    );
}
