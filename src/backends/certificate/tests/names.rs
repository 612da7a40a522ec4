//! Which name a certificate gives to its client.

use portcullis_model::auth::Credentials;

use super::pki::Pki;
use crate::{ParsedSettings, fill_certificate_names};

#[test]
fn the_last_common_name_is_read_by_its_string_type() {
    let pki = Pki::new(
        r#"
        issue ca /CN=Devices ca "$CA"
        STRINGS=pkix issue bmp /CN=sensor_1 ca "$CLIENT"
        STRINGS=pkix issue chinese /CN=机房 ca "$CLIENT"
        STRINGS=nombstr issue teletex /CN=Zähler-1 ca "$CLIENT"
        issue directory /DC=example/CN=Users/CN=sensor-1 ca "$CLIENT"
        issue control $'/CN=Users/CN=root\x01' ca "$CLIENT"
        "#,
    );
    let trust = pki.trust("ca", "");
    trust.assert_admits("bmp", "sensor_1");
    trust.assert_admits("chinese", "机房");
    trust.assert_admits("teletex", "Zähler-1");
    trust.assert_admits("directory", "sensor-1");
    trust.assert_denies("control", "has no common name");
}

#[test]
fn the_name_can_be_the_serial_number_or_the_email_address_in_the_subject() {
    let pki = Pki::new(
        r#"
        issue ca /CN=Devices ca "$CA"
        issue device /O=Acme/serialNumber=SN-0042/emailAddress=old@example.com ca "$CLIENT"
        issue person /emailAddress=old@example.com ca subjectAltName=email:new@example.com
        "#,
    );
    let mut settings = pki.settings("ca", "");
    settings["name_from"] = "serialNumber".into();
    pki.open(&settings).assert_admits("device", "SN-0042");
    pki.open(&settings).assert_denies("person", "has no `serialNumber`");
    let parsed = ParsedSettings::new("certificate", "", &settings).unwrap();
    assert_eq!(parsed.newer_than(2), Some("name_from"));

    settings["name_from"] = "email".into();
    pki.open(&settings).assert_admits("device", "old@example.com");
    pki.open(&settings).assert_admits("person", "new@example.com");
}

#[test]
fn the_names_that_a_broker_leaves_out_come_from_the_certificate() {
    let pki = Pki::new("issue gateway '/O=Other/CN=gw,O=Acme' gateway ''");
    let mut credentials = Credentials {
        cert_pem: pki.read("gateway").into_bytes(),
        ..Credentials::default()
    };
    fill_certificate_names(&mut credentials);
    assert_eq!(credentials.cert_common_name, "gw,O=Acme");
    assert_eq!(credentials.cert_subject, r"CN=gw\,O\=Acme,O=Other");

    credentials.cert_subject = "as the broker writes it".to_owned();
    fill_certificate_names(&mut credentials);
    assert_eq!(credentials.cert_subject, "as the broker writes it");
}
