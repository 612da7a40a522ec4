//! Tests of what a move reads, writes for the broker and reports. The exports are from EMQX 5.8.9.

use std::fs;
use std::path::{Path, PathBuf};

use portcullis_backends::acl_conf::parse_terms;
use serde_json::Value;
use tempfile::TempDir;

use super::super::authenticators::Authenticators;
use super::super::bans::Bans;
use super::super::{EmqxFiles, acl, emqx, hocon};
use crate::apply_files::chain_file;
use crate::migrate::{MigrationOutput, MigrationReport};

const EXPORTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster-tests/data/emqx-5.8/exports");
const TOKENS: &str = "authentication = [{mechanism = jwt, algorithm = hmac-based, secret = s}]\n";
const BUILT_IN: &str = "authentication = [{mechanism = password_based, backend = built_in_database}]\n";
const ALL_TOPICS: &str = "authorization { sources = [], no_match = allow }\n";
const OWN_TOPICS: &str = "{allow, all, all, [\"own/#\"]}.";

struct Move {
    folder: TempDir,
    files: EmqxFiles,
    chain: &'static str,
}

impl Move {
    fn of_export(name: &str) -> Self {
        let export = Path::new(EXPORTS).join(name);
        Self {
            folder: tempfile::tempdir().unwrap(),
            files: EmqxFiles {
                file: export.join("export.tar.gz"),
                config: Some(export.join("effective.conf")).filter(|path| path.exists()),
                acl: None,
                version: None,
                admits_anonymous: false,
                profile: None,
            },
            chain: "global",
        }
    }

    fn of_text(content: &str) -> Self {
        let mut moved = Self::of_export("");
        moved.files.file = moved.write("etc/input", content);
        moved
    }

    fn write(&self, name: &str, content: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }

    fn run(&self) -> anyhow::Result<MigrationReport> {
        let mut output = MigrationOutput::create(&self.folder.path().join("out"))?;
        output.set_main_chain(self.chain);
        emqx(&self.files, &mut output, &|_, _| ())?;
        output.finish()
    }

    #[track_caller]
    fn assert_refused(&self, part: &str) {
        assert_lists(&[format!("{:#}", self.run().unwrap_err())], part);
    }

    fn written(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join("out").join(name)).unwrap()
    }

    fn broker_settings(&self) -> Value {
        hocon::parse(&self.written("broker.conf")).unwrap()
    }
}

#[track_caller]
fn assert_lists(lines: &[String], part: &str) {
    assert!(
        lines.iter().any(|line| line.contains(part)),
        "no `{part}` in {lines:#?}"
    );
}

fn file_source(path: &str) -> String {
    format!("authorization {{ no_match = deny, sources = [{{type = file, path = \"{path}\"}}] }}")
}

#[test]
fn the_lines_have_only_the_placeholders_of_the_version() {
    let by_age = [
        "${qos}",
        "${client_attrs.portcullis}",
        "${cert_pem}",
        "${zone}",
        "${peerport}",
        "${listener}",
    ];
    for (version, known) in [
        (Some("5.0.26"), 0),
        (Some("5.6"), 1),
        (Some("v5.7.0"), 2),
        (Some("5.8.1"), 3),
        (None, 4),
        (Some("e5.10.0-rc.1"), 6),
    ] {
        let mut moved = Move::of_export("acl-01");
        moved.files.version = version.map(str::to_owned);
        moved.run().unwrap();
        let lines = moved.broker_settings().to_string();
        let used: Vec<_> = by_age.into_iter().filter(|name| lines.contains(name)).collect();
        assert_eq!(used, by_age[..known], "{version:?}");
    }
}

#[test]
fn the_lines_set_the_caches_and_the_pool_as_the_manual_does() {
    let manual = include_str!("../../../../../docs/emqx.md");
    let blocks: Vec<_> = manual
        .split("```hocon\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    for (version, block_count) in [("5.8.9", 1), ("5.9.0", 2), ("6.2.0", 2)] {
        let mut moved = Move::of_export("acl-01");
        moved.files.version = Some(version.to_owned());
        moved.run().unwrap();
        let written = moved.broker_settings();
        let documented = hocon::parse(&blocks[..block_count].concat()).unwrap();
        for pointer in [
            "/authentication/0/pool_size",
            "/authentication/0/request_timeout",
            "/authorization/sources/0/pool_size",
            "/authorization/cache/max_size",
        ] {
            assert_eq!(written.pointer(pointer).unwrap(), documented.pointer(pointer).unwrap());
        }
        for pointer in ["/authentication_settings/node_cache", "/authorization/node_cache"] {
            assert_eq!(written.pointer(pointer), documented.pointer(pointer), "{version}");
        }
    }
}

#[test]
fn a_version_that_cannot_tell_clients_apart_stops_the_move() {
    for (settings, version, why) in [
        (
            "listeners.tcp.a.enable_authn = false".to_owned(),
            "5.6",
            "listener `tcp:a`",
        ),
        (format!("listeners.tcp.b.{TOKENS}"), "5.6", "listener `tcp:b`"),
        (
            format!("{TOKENS}authentication.1.precondition = \"zone == 'a'\""),
            "5.8.1",
            "uses `zone`",
        ),
        (TOKENS.to_owned(), "4.4", "EMQX 5 or later"),
        (TOKENS.to_owned(), "latest", "EMQX 5 or later"),
    ] {
        let mut moved = Move::of_text(&settings);
        moved.files.version = Some(version.to_owned());
        moved.assert_refused(why);
    }
}

#[test]
fn each_block_of_the_lines_selects_its_chain() {
    let mut moved = Move::of_export("fleet");
    moved.chain = "plant";
    moved.run().unwrap();
    let lines = moved.broker_settings();
    assert_eq!(lines["authentication"][0]["body"]["listener"], "plant");
    assert_eq!(lines["authorization"]["sources"][0]["body"]["listener"], "plant");
    assert_eq!(
        lines["listeners"]["tcp"]["internal"]["authentication"][0]["body"]["listener"],
        "plant-tcp:internal"
    );
    assert!(moved.written("chain-plant-tcp%3Ainternal.yaml").contains("users-"));
    assert!(!moved.folder.path().join("out/global.yaml").exists());
}

#[test]
fn the_report_names_scram_and_what_stays_in_the_broker() {
    let report = Move::of_export("fleet").run().unwrap();
    assert_lists(&report.not_carried, "SCRAM clients can no longer log in");
    assert_lists(&report.not_carried, "Keep the bans in EMQX");
    assert_lists(&report.must_remove, "listeners.tcp.internal.authentication");
    assert_lists(&report.must_remove, "The built-in users");
    assert_lists(&report.files_read, "effective.conf");
    assert_lists(&report.files_read, "acl.conf in ");
    assert!(report.no_client_works.is_empty(), "{report:#?}");

    let mut without_open_listener = Move::of_export("fleet");
    without_open_listener.files.config = None;
    assert_lists(&without_open_listener.run().unwrap().must_remove, "The bans");
}

#[test]
fn an_odd_user_stops_nothing_and_is_no_superuser() {
    for name in ["odd-text", "odd-texttrue", "odd-null"] {
        let moved = Move::of_export(name);
        assert_lists(&moved.run().unwrap().not_carried, "is no superuser");
        let users = moved.written("users-password_based.ndjson");
        let odd = users.lines().find(|line| line.contains("\"odd\"")).unwrap();
        assert!(!odd.contains("is_superuser"), "{odd}");
    }
    for name in ["odd-empty", "odd-number"] {
        let moved = Move::of_export(name);
        moved.run().unwrap();
        assert!(moved.written("users-password_based.ndjson").contains("\"ada\""));
    }
}

#[test]
fn odd_rows_are_listed_and_allow_nothing() {
    let term = |text: &str| parse_terms(text).unwrap().remove(0).term;
    let mut losses = Vec::new();
    assert!(acl::convert_stored_rule(&term("{allow, relay, \"a\"}."), "", &mut losses).is_empty());
    let widened = acl::convert_stored_rule(&term("{deny, relay, \"a\"}."), "", &mut losses);
    assert_eq!(widened[0].acl.to_string(), "deny all $topics");
    assert_eq!(losses.len(), 2);

    let folder = tempfile::tempdir().unwrap();
    let mut output = MigrationOutput::create(&folder.path().join("out")).unwrap();
    let ban = term("{{country, \"xy\"}, by, reason, 0, infinity}.");
    Bans::default()
        .write_row("emqx_banned", ban.tuple(), &mut output)
        .unwrap();
    let user = term("{{group, \"ann\"}, 1, 2, false}.");
    Authenticators::default()
        .write_row("emqx_authn_mnesia", user.tuple(), &mut output)
        .unwrap();
    let report = output.finish().unwrap();
    assert_lists(&report.not_carried, "{country, \"xy\"}");
    assert_lists(&report.not_carried, "\"ann\"");
}

#[test]
fn another_file_of_the_same_name_does_not_replace_the_named_rules() {
    let moved = Move::of_text(&file_source("data/authz/acl.conf"));
    moved.write("etc/acl.conf", "{allow, all}.");
    moved.assert_refused("give that file with --acl");
    moved.write("data/authz/acl.conf", OWN_TOPICS);
    let second = moved.write("etc/data/authz/acl.conf", "{allow, all}.");
    moved.assert_refused("give the file that EMQX uses");
    fs::remove_file(second).unwrap();
    assert_lists(&moved.run().unwrap().files_read, "data/authz/acl.conf");
    assert!(moved.written("global.yaml").contains("own/#"));
}

#[test]
fn the_archive_is_below_emqx_conf_and_above_base_hocon() {
    for (name, overrides) in [("emqx.conf", true), ("base.hocon", false)] {
        let mut moved = Move::of_export("fleet");
        moved.files.config = Some(moved.write(name, &file_source("${EMQX_ETC_DIR}/acl.conf")));
        moved.write("acl.conf", OWN_TOPICS);
        moved.run().unwrap();
        let chain = moved.written("global.yaml");
        assert_eq!(chain.contains("own/#"), overrides, "{chain}");
        assert_eq!(chain.contains("news/#"), !overrides, "{chain}");
    }
}

#[test]
fn a_line_of_version_4_does_not_hide_the_settings_of_version_5() {
    let moved = Move::of_text(&format!("allow_anonymous = false\n{BUILT_IN}{ALL_TOPICS}"));
    assert_eq!(moved.run().unwrap().authenticators, 1);
}

#[test]
fn a_file_of_another_kind_is_named() {
    for (content, kind) in [
        ("EMQX_AUTHORIZATION__NO_MATCH=deny", "environment variables"),
        ("node.name = a\nallow_anonymous = false", "configuration of EMQX 4"),
        (
            "{allow, all, pubsub, [\"a\"]}.",
            "from EMQX 4. In a copy, write `all` for it, `${username}`",
        ),
        ("{\"version\": \"4.4\", \"auth_mnesia\": []}", "export of EMQX 4"),
        ("---\napiVersion: v1", "Kubernetes"),
        ("version: '3'\nservices:\n  emqx:\n    image: emqx", "Compose"),
        ("image:\n  tag: a b", "is YAML"),
        ("listener 1883", "migrate mosquitto"),
        ("{\"vhosts\": []}", "migrate rabbitmq"),
        ("user_id,password\na,b", "user import"),
        ("colour = red", "none of the usual settings"),
    ] {
        Move::of_text(content).assert_refused(kind);
    }
    let report = Move::of_text("{allow, all, publish, [\"dev/%u/up\"]}.").run().unwrap();
    assert_lists(&report.not_carried, "placeholder of EMQX 4");
}

#[test]
fn a_setting_that_can_restrict_is_never_passed_over() {
    for (line, listed) in [
        ("authorization.strict = true", "`authorization.strict`"),
        ("authorisation.no_match = deny", "`authorisation`"),
        ("gateway.stomp {}", "gateway `stomp`"),
        ("exhook.servers = [{name = guard}]", "ExHook server `guard`"),
    ] {
        let report = Move::of_text(&format!("{TOKENS}{ALL_TOPICS}{line}")).run().unwrap();
        assert_lists(&report.not_carried, listed);
    }
    for line in ["authentication.1.enable = off", "listeners.tcp.a.enable_authn = 0"] {
        Move::of_text(&format!("{TOKENS}{line}")).assert_refused("must be `true` or `false`");
    }
    let moved = Move::of_text(&format!("{TOKENS}authentication.1.precondition = false"));
    moved.run().unwrap();
    assert!(moved.written("global.yaml").contains("precondition"));
}

#[test]
fn a_source_with_unknown_rules_allows_nothing_after_it() {
    for (source, cause) in [
        ("type = ldap", "`ldap`"),
        ("type = built_in_database", "complete archive"),
        (
            "type = file, rules = \"{allow, all}.\", precondition = \"zone\"",
            "`precondition`",
        ),
    ] {
        let moved = Move::of_text(&format!("{TOKENS}{ALL_TOPICS}authorization.sources = [{{{source}}}]"));
        assert_lists(&moved.run().unwrap().no_client_works, cause);
        assert!(moved.written("global.yaml").contains("no_match: deny"));
    }
}

#[test]
fn a_move_without_logins_says_that_no_client_works() {
    assert_lists(
        &Move::of_export("backends").run().unwrap().no_client_works,
        "no enabled authenticator",
    );
    let scram = Move::of_text(&format!("{BUILT_IN}{ALL_TOPICS}authentication.1.mechanism = scram"));
    assert_lists(&scram.run().unwrap().no_client_works, "SCRAM");
    let bootstrap = Move::of_text(&format!(
        "{BUILT_IN}{ALL_TOPICS}authentication.1.bootstrap_file = users.csv"
    ));
    let report = bootstrap.run().unwrap();
    assert_lists(&report.no_client_works, "no users");
    assert_lists(&report.not_carried, "bootstrap file `users.csv`");

    let tokens_with_rules = Move::of_text(&format!("{TOKENS}authorization {{ sources = [], no_match = deny }}"));
    assert!(tokens_with_rules.run().unwrap().no_client_works.is_empty());
}

#[test]
fn new_passwords_do_not_get_the_hash_of_emqx() {
    let moved = Move::of_export("fleet");
    moved.run().unwrap();
    let chain = moved.written(&chain_file("global"));
    assert!(
        !chain.contains("password_hash_algorithm") && chain.contains("emqx_hash_algorithm"),
        "{chain}"
    );
}

#[test]
fn a_broker_stays_open_only_if_it_surely_had_no_authenticator() {
    let complete = "node {}\nsysmon {}\nmqtt {}\nlisteners {}\nauthentication = []\n";
    let kerberos = "authentication = [{mechanism = gssapi, backend = kerberos}]\n";
    for (settings, has_flag, is_open) in [
        ("", false, false),
        ("", true, true),
        (complete, false, true),
        (TOKENS, true, false),
        (kerberos, true, false),
    ] {
        let mut moved = Move::of_text(&format!("{settings}{ALL_TOPICS}"));
        moved.files.admits_anonymous = has_flag;
        moved.files.version = Some("5.8.9".to_owned());
        moved.run().unwrap();
        assert_eq!(
            moved.written(&chain_file("global")).contains("any-password"),
            is_open,
            "{settings}"
        );
    }
}
