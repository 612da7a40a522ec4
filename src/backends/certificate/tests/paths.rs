//! Which paths from a client to a CA are valid.

use super::pki::Pki;
use crate::certificate::x509::MAX_SENT_INTERMEDIATES;

#[test]
fn an_intermediate_is_bound_by_its_own_limits_and_those_of_its_root() {
    let pki = Pki::new(
        r#"
        issue root /CN=Root root "$CA,pathlen:1;;nameConstraints=critical,permitted;DNS:plant.example"
        issue devices /CN=Devices root "$CA"
        issue servers /CN=Servers root "$CA;;extendedKeyUsage=serverAuth"
        issue lists /CN=Lists root "$CA;;keyUsage=cRLSign"
        issue deep /CN=Deep devices "$CA"
        for ca in devices servers lists deep; do issue of-$ca /CN=ada.plant.example $ca "$CLIENT"; done
        issue plain-name /CN=billing devices "$CLIENT"
        issue beside-dns /CN=ada.other.example devices subjectAltName=DNS:ada.plant.example
        issue foreign-dns /CN=ada devices subjectAltName=DNS:ada.other.example
        issue foreign-name /CN=ada.other.example devices "$CLIENT"
        issue encrypting /CN=ada devices keyUsage=keyEncipherment
        issue unknown /CN=ada devices 1.2.3.4=critical,ASN1:NULL
        "#,
    );
    let trust = pki.trust("root devices servers lists deep", "");
    trust.assert_admits("of-devices", "ada.plant.example");
    trust.assert_denies("plain-name", "name constraints");
    trust.assert_denies("beside-dns", "name constraints");
    trust.assert_denies("of-servers", "the CA `Servers` is not for clients");
    trust.assert_denies("of-lists", "the CA `Lists` may not issue");
    trust.assert_denies("of-deep", "`pathlen`");
    trust.assert_denies("foreign-dns", "name constraints");
    trust.assert_denies("foreign-name", "name constraints");
    trust.assert_denies("encrypting", "`digitalSignature`");
    trust.assert_denies("unknown", "the critical extension 1.2.3.4");
    trust.assert_denies("root", "that of the CA itself");
}

#[test]
fn the_intermediates_of_a_client_complete_a_path_and_are_not_trusted() {
    let pki = Pki::new(
        r#"
        issue root /CN=Root root "$CA"
        issue fake /CN=Root fake "$CA"
        issue devices /CN=Devices root "$CA"
        issue staff /CN=Staff root "$CA"
        issue device /CN=bob root basicConstraints=CA:FALSE
        for ca in fake devices staff device; do issue of-$ca /CN=ada $ca "$CLIENT"; done
        list of-root root ''
        "#,
    );
    let trust = pki.trust("root", "");
    trust.assert_admits("of-devices root devices", "ada");
    trust.assert_denies("of-devices", "add its issuer `Devices`");
    trust.assert_denies("of-fake fake", "CERTIFICATE_UNTRUSTED");
    trust.assert_denies("of-device device", "the CA `bob` may not issue");
    let most = format!("of-devices{}", " devices".repeat(MAX_SENT_INTERMEDIATES));
    trust.assert_admits(&most, "ada");
    trust.assert_denies(&format!("{most} root"), "more than 8");

    let only_devices = pki.trust("devices", "");
    only_devices.assert_admits("of-devices", "ada");
    only_devices.assert_denies("of-staff staff root", "no CA of `cacertfile`");
    pki.trust("root", "of-root")
        .assert_denies("of-devices devices", "may be revoked");
}

#[test]
fn a_path_has_at_most_eight_intermediates() {
    let pki = Pki::new(
        r#"
        issue 0 /CN=0 0 "$CA"
        for depth in {1..9}; do issue $depth /CN=$depth $((depth - 1)) "$CA"; done
        for ca in 8 9; do issue of-$ca /CN=ada $ca "$CLIENT"; done
        "#,
    );
    let trust = pki.trust("0 1 2 3 4 5 6 7 8 9", "");
    trust.assert_admits("of-8", "ada");
    trust.assert_denies("of-9", "too long");
}

#[test]
fn strong_signatures_are_accepted_and_weak_ones_are_named() {
    let pki = Pki::new(
        r#"
        key rsa RSA rsa_keygen_bits:2048
        key short RSA rsa_keygen_bits:1024
        key pss RSA-PSS rsa_keygen_bits:2048
        key brainpool EC ec_paramgen_curve:brainpoolP256r1
        for ca in rsa short pss brainpool; do issue $ca /CN=$ca $ca "$CA"; issue of-$ca /CN=ada $ca "$CLIENT"; done
        issue long-salt /CN=ada rsa "$CLIENT" -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
        for hash in sha1 sha224 sha3-256; do issue $hash /CN=ada rsa "$CLIENT" -md $hash; done
        SIGNING='-sigopt rsa_padding_mode:pss' list pss-list rsa '' of-rsa
        "#,
    );
    let trust = pki.trust("rsa short pss brainpool", "");
    for certificate in ["of-rsa", "of-pss", "of-brainpool", "long-salt", "sha224", "sha3-256"] {
        trust.assert_admits(certificate, "ada");
    }
    trust.assert_denies("sha1", "sha1WithRSAEncryption");
    trust.assert_denies("of-short", "1024 bits");
    pki.trust("rsa", "pss-list")
        .assert_denies("of-rsa", "CERTIFICATE_REVOKED");
}

#[test]
fn unusual_certificates_that_openssl_accepts_are_admitted() {
    let pki = Pki::new(
        r#"
        issue root /CN=Root root "$CA"
        issue namesake /CN=Root namesake "$CA"
        issue limited /CN=Limited limited "$CA;;nameConstraints=critical,permitted;URI:plant.example"
        issue old-style /CN=Old old-style keyUsage=keyCertSign
        issue like-a-ca /CN=ada root "$CA"
        issue policy /CN=ada root certificatePolicies=critical,1.3.6.1.4.1.55555.1
        issue uuid /CN=ada root 2.25.329800735698586629295641978511506172918=ASN1:NULL
        issue timeless /CN=ada root "$CLIENT" -startdate 19500101000000Z -enddate 99991231235959Z
        issue uri /CN=ada limited subjectAltName=URI:spiffe://plant.example/ada
        for ca in root namesake old-style; do issue of-$ca /CN=ada $ca ''; done
        openssl x509 -in root -addtrust clientAuth -out for-clients
        openssl x509 -in root -addtrust serverAuth -out for-servers
        openssl x509 -in root -addreject clientAuth -out rejected
        "#,
    );
    let trust = pki.trust("root namesake limited old-style", "");
    for certificate in [
        "like-a-ca",
        "policy",
        "uuid",
        "timeless",
        "uri",
        "of-root",
        "of-namesake",
        "of-old-style",
    ] {
        trust.assert_admits(certificate, "ada");
    }
    pki.trust("for-clients", "").assert_admits("of-root", "ada");
    pki.assert_refused("for-servers", "", "not trusted for `clientAuth`");
    pki.assert_refused("rejected", "", "not trusted for `clientAuth`");
}

#[test]
fn a_policy_counts_only_where_a_ca_requires_one() {
    let pki = Pki::new(
        r#"
        REQUIRING="$CA;;certificatePolicies=1.2.3.1;;policyConstraints=requireExplicitPolicy:0"
        issue root /CN=Root root "$CA"
        issue lax /CN=Lax root "$CA;;certificatePolicies=1.2.3.1"
        issue strict /CN=Strict root "$REQUIRING;;inhibitAnyPolicy=0"
        issue mapping /CN=Mapping root "$REQUIRING;;policyMappings=1.2.3.1:1.2.3.2"
        for ca in lax strict mapping; do
          for policy in 1 2; do issue $ca-$policy /CN=ada $ca certificatePolicies=1.2.3.$policy; done
          issue $ca-any /CN=ada $ca certificatePolicies=2.5.29.32.0
        done
        "#,
    );
    let trust = pki.trust("root lax strict mapping", "");
    for certificate in ["lax-2", "strict-1", "mapping-2", "mapping-any"] {
        trust.assert_admits(certificate, "ada");
    }
    for certificate in ["strict-2", "strict-any", "mapping-1"] {
        trust.assert_denies(certificate, "requires a certificate policy");
    }
}

#[test]
fn the_end_of_a_ca_is_announced_and_ends_its_paths_until_it_is_renewed() {
    let pki = Pki::new(
        r#"
        issue root /O=Acme/CN=Root root "$CA" -enddate 20310501000000Z
        cp root.key renewed.key
        issue renewed /O=Acme/CN=Root renewed "$CA"
        issue devices /CN=Devices root "$CA"
        issue ada /CN=ada devices "$CLIENT"
        "#,
    );
    let trust = pki.trust("root devices", "");
    assert_eq!(trust.provider.authorities()[0].subject, "CN=Root,O=Acme");
    assert_eq!(trust.provider.health().error, "");
    pki.pass_days(31);
    trust.assert_warns("the CA `Root` expires at 2031-05-01T00:00:00Z");
    trust.assert_admits("ada", "ada");
    pki.pass_days(90);
    trust.assert_warns("the CA `Root` has expired");
    trust.assert_denies("ada", "CERTIFICATE_UNTRUSTED: the CA `Root` has expired");

    let renewed = pki.trust("root renewed devices", "");
    renewed.assert_admits("ada", "ada");
    assert_eq!(renewed.provider.health().error, "");
}
