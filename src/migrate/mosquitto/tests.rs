//! Files that Mosquitto reads differently than a person would.

use std::fs;

use super::mosquitto;
use crate::migrate::Output;

const HASH: &str =
    "$7$101$c2FsdHNhbHRzYWx0$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==";

/// All that is written, or the error. `OTHER` in a file stands for a folder that has an empty `conf.d`.
fn migrated(files: &[(&str, &str)]) -> String {
    let (copy, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::create_dir(other.path().join("conf.d")).unwrap();
    for (name, text) in files {
        let path = copy.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(
            path,
            text.replace("OTHER", other.path().to_str().unwrap())
                .replace("HASH", HASH),
        )
        .unwrap();
    }
    let out = copy.path().join("out");
    let mut output = Output::create(&out).unwrap();
    match mosquitto(&copy.path().join("main.conf"), &mut output).and_then(|()| output.finish()) {
        Ok(_) => fs::read_dir(out)
            .unwrap()
            .map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap())
            .collect(),
        Err(error) => format!("{error:#}"),
    }
}

#[test]
fn a_copy_of_the_files_is_never_confused_with_others() {
    let two = (
        "main.conf",
        "per_listener_settings true\nlistener 1\nacl_file OTHER/gone/acl\nlistener 2\nacl_file OTHER/gone/ext/acl",
    );
    let both = migrated(&[two, ("acl", "pattern wide/#"), ("ext/acl", "pattern read narrow")]);
    assert!(
        both.contains("allow all wide/#")
            && both.contains("allow subscribe narrow")
            && both.contains("plugin_opt_listener mosquitto:2"),
        "{both}"
    );
    assert!(migrated(&[two, ("acl", "pattern wide/#")]).contains("cannot be told from"));
    assert!(
        migrated(&[
            ("main.conf", "include_dir OTHER/conf.d"),
            ("conf.d/a.conf", "acl_file acl")
        ])
        .contains("rename the one")
    );
}

#[test]
fn lines_that_mosquitto_does_not_understand_grant_nothing() {
    let with_acl = |acl| migrated(&[("main.conf", "acl_file acl"), ("acl", acl)]);
    for acl in [
        "user a\ntopic read\tx",
        "user a\ntopic x\u{a0}",
        "user a\u{a0}\ntopic x",
    ] {
        assert!(with_acl(acl).contains("use plain spaces"), "{acl}");
    }
    let written = with_acl("user a\r\n# note\rtopic secret\r\ntopic open\r\n");
    assert!(
        written.contains("allow all open") && !written.contains("secret"),
        "{written}"
    );
    let written = migrated(&[
        ("main.conf", "password_file passwd"),
        ("passwd", "\u{feff}ada:HASH\r\nbob:HASH\r\ncid:HASH\ncid:HASH"),
    ]);
    for (name, is_disabled) in [("ada", true), ("bob", false), ("cid", true)] {
        assert_eq!(
            written.contains(&format!("`{name}` is disabled")),
            is_disabled,
            "{written}"
        );
    }
}

#[test]
fn the_denials_of_go_auth_come_before_all_that_it_allows() {
    let options = "plugin go-auth.so\nauth_opt_backends files, postgres, redis\nauth_opt_files_password_path passwd\nauth_opt_files_acl_path acl\n\
                   auth_opt_pg_dbname d\nauth_opt_pg_user u\nauth_opt_pg_aclquery SELECT 1\nauth_opt_pg_userquery SELECT h FROM t WHERE n = $1";
    let written = migrated(&[
        ("main.conf", options),
        ("passwd", ""),
        ("acl", "topic deny a/%u\nuser ada\ntopic a/#"),
    ]);
    for part in [
        r#"["deny all a/${username}","allow all a/#"]"#,
        "WHERE n = ${username}) AS password_hash",
        "no_match: deny",
        "`redis` is left out",
    ] {
        assert!(written.contains(part), "{part} in {written}");
    }
}
