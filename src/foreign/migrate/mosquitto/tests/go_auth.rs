//! What go-auth accepts, and how long it waits.

use super::{GO_AUTH, assert_parts, migrated, with_config};

const HTTP: &str =
    "auth_opt_http_host api\nauth_opt_http_port 80\nauth_opt_http_getuser_uri /user\nauth_opt_http_aclcheck_uri /acl\n";

#[test]
fn a_database_takes_only_the_hashes_of_its_hasher() {
    let with_line = |line: &str| with_config(&format!("plugin go-auth.so\nauth_opt_backends redis\n{line}"));
    assert_parts(&with_line(""), &["PBKDF2$", "$pbkdf2-sha512$"], &["$2"]);
    assert_parts(&with_line("auth_opt_hasher bcrypt"), &["$2"], &["PBKDF2$"]);
    assert_parts(
        &with_line("auth_opt_hasher bcrypt\nauth_opt_redis_hasher argon2id"),
        &["$argon2id$"],
        &["$2"],
    );
}

#[test]
fn a_password_file_can_have_both_forms_of_pbkdf2() {
    let user = "new:$pbkdf2-sha512$i=1000,l=32$AAECAwQFBgcICQoLDA0ODw$a09spXPezVeEZW9b6Ta6WbhrzOk1dKuNdFg3k1Haqxg";
    let written = migrated(&[("main.conf", GO_AUTH), ("go-passwd", user)]);
    assert_parts(&written, &[r#""user_id":"new""#], &["is left out"]);
}

#[test]
fn an_acl_file_needs_no_password_file_unless_logins_are_registered() {
    let config = format!("plugin go-auth.so\nauth_opt_backends files, http\nauth_opt_files_acl_path acl\n{HTTP}");
    assert_parts(&with_config(&config), &["allow all news", "`room/#`"], &["No client"]);
    assert_parts(
        &with_config(&format!("{config}auth_opt_files_register user, acl")),
        &["remove `user` from"],
        &["was read"],
    );
}

#[test]
fn the_timeout_of_a_service_reaches_its_entries_and_the_plugin() {
    let config = format!("plugin go-auth.so\nauth_opt_backends http\n{HTTP}");
    assert_parts(
        &with_config(&config),
        &[
            r#"request_timeout: "5s""#,
            "timeout_ms 6667",
            "source_ms_per_second 1000",
        ],
        &["adapters.timeout_ms"],
    );
    assert_parts(
        &with_config(&format!("{config}auth_opt_http_timeout 9")),
        &[
            r#"request_timeout: "9s""#,
            "9000ms",
            "timeout_ms 12000",
            "adapters.timeout_ms",
        ],
        &[],
    );
    assert_parts(&with_config(GO_AUTH), &["was read"], &["timeout"]);
}

#[test]
fn the_older_plugin_is_refused_and_its_options_are_listed() {
    let redis = "auth_opt_backends redis\nauth_opt_redis_aclquery GET %s-%s";
    for config in [
        "plugin /lib/auth-plug.so\nauth_opt_backends redis".to_owned(),
        format!("plugin renamed.so\n{redis}"),
    ] {
        assert_parts(&with_config(&config), &["this is mosquitto-auth-plug"], &[]);
    }
    assert_parts(
        &with_config(&format!("plugin go-auth.so\n{redis}")),
        &["redis_aclquery` is not understood"],
        &["auth-plug"],
    );
}
