//! Which certificates a revocation list revokes, and which it proves to be good.

use portcullis_model::auth::{Reason, Timestamp, Verdict};
use portcullis_model::fields;

use super::pki::Pki;
use crate::SecretFolder;
use crate::certificate::CertificateSettings;
use crate::certificate::x509::SentCertificates;
use crate::{ParsedSettings, testing};

#[test]
fn a_list_admits_only_the_certificates_in_its_scope() {
    let pki = Pki::new(
        r#"
        SCOPE='issuingDistributionPoint=critical,@scope;;[scope]'
        issue ca /CN=Devices ca "$CA"
        issue ada /CN=ada ca crlDistributionPoints=URI:http://pki.example/2.crl
        for part in 1 2; do list part-$part ca "$SCOPE;;fullname=URI:http://pki.example/$part.crl"; done
        list only-cas ca "$SCOPE;;onlyCA=TRUE"
        list stolen ca "$SCOPE;;onlysomereasons=keyCompromise,CACompromise,AACompromise"
        list other ca "$SCOPE;;onlysomereasons=affiliationChanged,superseded,cessationOfOperation,certificateHold,privilegeWithdrawn"
        list unknown ca 1.2.3.4=critical,ASN1:NULL
        issue no-signer /CN=Other no-signer "$CA;;keyUsage=keyCertSign"
        list forbidden no-signer ''
        "#,
    );
    pki.trust("ca", "part-1")
        .assert_denies("ada", "only other distribution points");
    pki.trust("ca", "part-1 part-2").assert_admits("ada", "ada");
    pki.trust("ca", "stolen").assert_denies("ada", "may be revoked");
    pki.trust("ca", "stolen other").assert_admits("ada", "ada");
    pki.assert_refused("ca", "only-cas", "no list of the CA `Devices` for its clients");
    pki.assert_refused("ca", "unknown", "the critical extension 1.2.3.4");
    pki.assert_refused("no-signer", "forbidden", "`cRLSign`");
}

#[test]
fn a_delta_list_needs_its_base_and_can_lift_a_hold() {
    let pki = Pki::new(
        r#"
        DELTA=2.5.29.27=critical,ASN1:INTEGER:5
        issue ca /CN=Devices ca "$CA"
        for name in ada bob; do issue $name /CN=$name ca "$CLIENT"; done
        for number in 04 05 07; do NUMBER=$number list base-$number ca '' ada -crl_reason certificateHold; done
        NUMBER=06 list lifting ca $DELTA ada -crl_reason removeFromCRL
        NUMBER=06 list revoking ca $DELTA bob
        "#,
    );
    pki.assert_refused("ca", "revoking", "without its base");
    pki.assert_refused("ca", "base-04 revoking", "without its base");
    let both = pki.trust("ca", "revoking base-05");
    both.assert_denies("ada", "CERTIFICATE_REVOKED");
    both.assert_denies("bob", "CERTIFICATE_REVOKED");
    pki.trust("ca", "base-05 lifting").assert_admits("ada", "ada");
    pki.trust("ca", "base-07 lifting")
        .assert_denies("ada", "CERTIFICATE_REVOKED");

    // Release 0.2.0 has stored such settings, and their users must stay within reach.
    let record = testing::record("certificate", "", &pki.settings("ca", "revoking"));
    assert!(ParsedSettings::stored(&record).password_algorithm().is_some());
}

#[test]
fn a_revocation_concerns_one_key_and_one_certificate_of_a_ca() {
    let pki = Pki::new(
        r#"
        issue root /CN=Root root "$CA"
        for ca in old new; do issue $ca /CN=Devices root "$CA"; SERIAL=17 issue of-$ca /CN=ada $ca ''; list empty-$ca $ca ''; done
        cp old.key reissued.key
        issue reissued /CN=Devices root "$CA"
        list revokes-ca root '' old
        list revokes-device old '' of-old
        "#,
    );
    let after_incident = pki.trust("root old new", "revokes-ca empty-new");
    after_incident.assert_admits("of-new", "ada");
    after_incident.assert_denies(
        "of-old",
        "CERTIFICATE_REVOKED: a revocation list names the CA `Devices`",
    );
    pki.trust("root new", "revokes-ca empty-new")
        .assert_denies("of-old old", "CERTIFICATE_REVOKED");
    pki.trust("root old reissued", "revokes-ca empty-old")
        .assert_admits("of-old", "ada");

    let same_serial = pki.trust("root old new", "revokes-device empty-new");
    same_serial.assert_admits("of-new", "ada");
    same_serial.assert_denies("of-old", "CERTIFICATE_REVOKED");

    let one_list = pki.trust("root old new", "empty-new");
    one_list.assert_denies("of-old", "no list that is signed with the key of its CA");
    one_list.assert_warns("one key of the CA `Devices` has no revocation list");
}

#[test]
fn a_list_counts_in_the_file_of_the_cas_and_with_another_encoding_of_its_issuer() {
    let pki = Pki::new(
        r#"
        issue ca /CN=Devices ca "$CA"
        cp ca.key printable.key
        STRINGS=pkix issue printable /CN=DEVICES printable "$CA"
        issue ada /CN=ada ca "$CLIENT"
        issue bob /CN=bob printable "$CLIENT"
        list list printable '' ada
        "#,
    );
    for trust in [pki.trust("ca", "list"), pki.trust("ca list", "")] {
        trust.assert_denies("ada", "CERTIFICATE_REVOKED");
        trust.assert_admits("bob", "bob");
    }
}

#[test]
fn an_overdue_list_admits_clients_with_a_warning_until_its_grace_period_ends() {
    let pki = Pki::new(r#"issue ca /CN=Devices ca "$CA"; issue ada /CN=ada ca "$CLIENT"; list list ca ''"#);
    let mut settings = pki.settings("ca", "list");
    let by_default = pki.open(&settings);
    let parsed = ParsedSettings::new("certificate", "", &settings).unwrap();
    assert!(parsed.newer_than(2).is_none() && !parsed.text().contains("crl_grace_period"));
    settings["crl_grace_period"] = "0s".into();
    let strict = pki.open(&settings);
    let parsed = ParsedSettings::new("certificate", "", &settings).unwrap();
    assert_eq!(parsed.newer_than(2), Some("crl_grace_period"));

    strict.assert_admits("ada", "ada");
    pki.pass_days(32);
    strict.assert_denies("ada", "`crl_grace_period` is over");
    by_default.assert_admits("ada", "ada");
    by_default.assert_warns("admits no client after 2032-02-01");
    pki.pass_days(365);
    by_default.assert_denies("ada", "`crl_grace_period` is over");
}

#[test]
fn a_pin_replaces_the_path_but_not_the_lists() {
    let pki = Pki::new(
        r#"
        issue ca /CN=Devices ca "$CA"
        for name in good revoked; do issue $name /CN=ada ca extendedKeyUsage=serverAuth; done
        list list ca '' revoked
        "#,
    );
    let settings: CertificateSettings = fields::read(&pki.settings("ca", "list")).unwrap();
    let trust = settings.trust(&SecretFolder::default()).unwrap();
    let check = |name| {
        let sent = SentCertificates::read(pki.read(name).as_bytes()).unwrap();
        trust.check_pinned(&sent, Timestamp(sent.own.start.0 + 1))
    };
    assert!(check("good").is_ok());
    assert!(matches!(check("revoked"), Err(Verdict::Deny(denial)) if denial.reason == Reason::CertificateRevoked));
}
