//! The meanings that small sheets get. In a sheet, `;` separates the cells and `|` the rows.

use super::super::layout::Layout;
use super::{ColumnChoices, Sample};

/// `?` stands for a column that the operator must decide, and `attribute` for each attribute.
fn meanings(sheet: &str, generates_passwords: bool) -> String {
    let mut rows = sheet.split('|').map(|row| row.split(';'));
    let names: Vec<_> = rows.next().unwrap().collect();
    let mut sample = Sample::default();
    for row in rows {
        sample.add(row.map(str::to_owned).collect());
    }
    let mut choices = ColumnChoices::default();
    choices.guesses = true;
    choices.generates_passwords = generates_passwords;
    let layout = Layout::new(&names, &choices, Some(&sample));
    assert_eq!(layout.faults, [""; 0], "{sheet}");
    let shown = layout.listed.iter().map(|column| {
        if column.may_restrict {
            "?"
        } else {
            column.meaning.split(':').next().unwrap()
        }
    });
    shown.collect::<Vec<_>>().join(" ")
}

fn check(cases: &[(&str, &str)]) {
    let found: Vec<_> = cases
        .iter()
        .map(|(sheet, _)| (*sheet, meanings(sheet, false)))
        .collect();
    let wrong: Vec<_> = found
        .iter()
        .zip(cases)
        .filter(|(found, case)| found.1 != case.1)
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_column_that_could_block_users_gets_its_meaning_or_no_guess() {
    check(&[
        ("Serial;Status|a;Active|b;Inactive", "user_id enabled"),
        ("Serial;accountstatus|a;GESPERRT|b;aktiv", "user_id enabled"),
        ("Serial;Revoked;Stolen|a;yes;|b;no;1", "user_id disabled disabled"),
        (
            "Serial;Block sign in (Yes/No) [accountEnabled] Required|a;No",
            "user_id disabled",
        ),
        (
            "Serial;Can login;exp;状态|a;yes;1931000000;禁用",
            "user_id enabled expires_at enabled",
        ),
        (
            "Serial;Begin date;Fecha de baja;Заблокирован|a;2031-01-01;2020-01-01;нет",
            "user_id ? ? ?",
        ),
        ("Serial;Status|a;0|b;1", "user_id ?"),
        ("Serial;Status|a;Active|b;In repair", "user_id ?"),
        ("Serial;Not revoked;MFA enabled;Lock|a;yes;yes;Active", "user_id ? ? ?"),
        ("Serial;Phase|a;running|b;retired", "user_id ?"),
        ("Serial;Contract end;Topics|a;2031-01-01;a/#", "user_id ? ?"),
        (
            "Serial;Warranty expiry;AccountExpirationDate|a;2020-01-01;04/03/2031",
            "user_id attribute expires_at",
        ),
        (
            "Serial;City;State;Clock|a;Austin;TX;NTP",
            "user_id attribute attribute attribute",
        ),
        ("Serial;City;State|a;Austin;locked", "user_id attribute enabled"),
    ]);
}

#[test]
fn only_a_secret_becomes_the_password() {
    check(&[
        ("Serial;Key type|a;RSA-2048|b;ECDSA-P256", "user_id ignore"),
        (
            "Serial;PasswordNeverExpires;Change password|a;True;x",
            "user_id ignore ignore",
        ),
        (
            "Serial;Credentials type;Credentials value|a;ACCESS_TOKEN;f8Jq2mZp0",
            "user_id ignore password",
        ),
        ("Serial;Credentials|a;ACCESS_TOKEN|b;ACCESS_TOKEN", "user_id ignore"),
        (
            "Serial;Public key;Keyboard;Key;PIN|a;f8Jq2mZp0;qwertz-de;sensor-0001;1234",
            "user_id ignore ignore ignore ignore",
        ),
        (
            "Serial;accesstoken;Initial password|a;f8Jq2mZp0;x",
            "user_id ignore password",
        ),
    ]);
    assert_eq!(meanings("Serial;Secret|a;f8Jq2mZp0", true), "user_id ignore");
}

#[test]
fn the_names_come_from_a_column_that_identifies_the_rows() {
    check(&[
        ("Device type;Serial|meter;a|pump;b", "attribute user_id"),
        ("Name;ID|Hall sensor;a7|Gate;a8", "attribute user_id"),
        ("Username;Login|Ann Lee;ann", "attribute user_id"),
        ("ICCID;ID|8947;pump-1", "attribute user_id"),
        ("ID;Serial|8947;pump-1", "attribute user_id"),
        ("ID;Name|1;ann|2;bob", "attribute user_id"),
        ("Device ID;Hostname|x;a|x;b", "attribute user_id"),
        ("Name;Email;sAMAccountName|Ann;a@b.c;ann", "attribute attribute user_id"),
        (
            "Inventory no;Owner name;Charger ID;Fleet|7;Ann;c7;east",
            "attribute attribute user_id groups",
        ),
    ]);
}

#[test]
fn a_repeated_row_does_not_make_another_column_the_names() {
    check(&[
        ("Serial No;Notes|a;cellar|b;|c;x|a;twice|;unnamed", "user_id ignore"),
        ("Room;Device ID|r1;a|r2;b|r3;c|r4;a", "attribute user_id"),
        ("Serial No;Comment|a;cellar|a;roof|a;yard", "attribute ignore"),
    ]);
}
