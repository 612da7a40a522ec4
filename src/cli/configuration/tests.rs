//! Reads and writes the files of `apply` without a cluster.

use std::fs;

use portcullis_client::pb::v1 as pb;
use portcullis_foreign::migrate;
use portcullis_foreign::migrate::MigrationOutput;
use tempfile::TempDir;

use super::apply::read_and_check;
use super::dump_content::dumped_files;
use super::files::Files;

const DUMPED_CHAIN: &str = "\
revision: 7
cluster_id: one
chain: global
authenticators:
  - id: tokens
    mechanism: jwt
    enabled: false
    precondition: username == clientid
    on_failure: deny
    timeout: \"1500ms\"
    settings:
      algorithm: hmac-based
rules:
  - allow all devices/${username}/#
  - \"deny subscribe #\"
no_match: deny
forgotten: deny
client_id_prefix: ${namespace}-
groups:
  staff:
    - allow all staff
namespaces:
  acme:
    groups:
      staff:
        - deny all x
    rules:
      - allow all acme/#
";

fn folder_with(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

fn read(files: &[(&str, &str)]) -> Files {
    Files::read(folder_with(files).path()).unwrap()
}

async fn assert_refused(files: &[(&str, &str)], why: &str) {
    let folder = folder_with(files);
    let error = read_and_check(folder.path()).await.err().expect(why);
    assert!(error.to_string().contains(why), "{why}: {error}");
}

#[test]
fn a_chain_is_dumped_as_it_was_read() {
    let dumped = dumped_files(&read(&[("main.yaml", DUMPED_CHAIN)]).state);
    let names: Vec<_> = dumped.iter().map(|file| file.name.as_str()).collect();
    assert_eq!(names, ["settings.yaml", "global.yaml"]);
    assert_eq!(dumped[1].content.to_yaml().unwrap(), DUMPED_CHAIN);
}

#[test]
fn a_path_of_the_request_is_found_in_its_file() {
    let flat = "chain: other\nauthenticators:\n  - mechanism: jwt\n    algorithm: hmac-based";
    let files = read(&[("a.yaml", DUMPED_CHAIN), ("b.yaml", flat)]);
    for (path, expected) in [
        ("chains[0].authenticators[0].settings.algorithm", "a.yaml:12"),
        ("chains[0].rules.acl[1]", "a.yaml:15"),
        ("chains[0].rule_sets[1].acl[0]", "a.yaml:26"),
        ("chains[1].authenticators[0].settings.algorithm", "b.yaml:4"),
    ] {
        let line = files.place_of(path).unwrap().line();
        assert!(line.ends_with(expected), "{path}: {line}");
    }
}

#[test]
fn the_oldest_revision_counts_unless_the_dumps_are_of_different_clusters() {
    for (other, expected) in [
        ("revision: 3\ncluster_id: one", 3),
        ("revision: 9", 7),
        ("revision: 0", 7),
        ("revision: 3\ncluster_id: two", 0),
    ] {
        let files = read(&[("a.yaml", DUMPED_CHAIN), ("b.yaml", other)]);
        assert_eq!(files.state.revision, expected, "{other}");
    }
}

#[tokio::test]
async fn a_mistake_in_yaml_names_its_line() {
    for (text, why) in [
        (
            "settings:\n  max_staleness: 90",
            "a.yaml:2: `settings.max_staleness`: must have a unit",
        ),
        ("rules:\n  - deny subscribe #", "a.yaml:2: `rules[0]`: has no topic"),
        ("rules:\n  - deny subscribe eq #", "is cut off"),
        ("rules:\n  - deny all \"eq #\"", "is cut off"),
        ("rules:\n  - deny all a/ # qos=1", "is cut off"),
        ("authenticators: [{timeout: 5}]", "timeout`: must have a unit"),
        ("groups:\n\tstaff: [allow all staff]", "a.yaml:2: invalid YAML"),
        ("no_match: allow", "a.yaml:1: `no_match`: needs `rules`"),
        ("rules: []\nforgotten: allow", "a.yaml:2: `forgotten`: must be `least`"),
        ("bans: absent.ndjson", "cannot open"),
        ("# nothing", "only empty files"),
    ] {
        assert_refused(&[("a.yaml", text)], why).await;
    }
    assert_refused(
        &[("a.yaml", "rules: []"), ("b.yaml", "rules: []")],
        "b.yaml:1: `rules`: is also in",
    )
    .await;
}

#[tokio::test]
async fn a_mistake_in_a_list_names_its_line() {
    let long_line = "x".repeat(70_000);
    for (key, line, why) in [
        ("bans", "[", "each line must be one JSON object"),
        ("bans", long_line.as_str(), "is longer than 64 KiB"),
        ("bans", r#"{"username": "a", "client_id": "a"}"#, "must have one of"),
        ("bans", r#"{"address": "a"}"#, "the name must be an IP address"),
        ("bans", r#"{"username": "a", "namespace": "a/b"}"#, "`namespace`"),
        ("bans", r#"{"username": "a", "until": "soon"}"#, "`until`"),
        (
            "bans",
            r#"{"username": "a", "reason": "\n"}"#,
            "the reason must have at most 256",
        ),
        (
            "bans",
            r#"{"username": "a", "rules": ["deny all a"]}"#,
            "the rules of a name have",
        ),
        ("name_rules", r#"{"username": "a"}"#, "the rules of a name have"),
        ("name_rules", r#"{"address": "10.0.0.1"}"#, "must have one of"),
    ] {
        let yaml = format!("{key}: list.ndjson");
        let list = format!("\n{line}\n");
        assert_refused(
            &[("a.yaml", &yaml), ("list.ndjson", &list)],
            &format!("list.ndjson:2: {why}"),
        )
        .await;
    }
}

#[tokio::test]
async fn apply_reads_what_migrate_writes() {
    let hash = "$7$101$owbZzs1y0pDOfu8t$\
                9sBO67UCyHKKCaTGtEMLeM9xoGuzmQhwSEXTxXlhVd1i2pJSY0ZNSDVPAw8onfjhnzj5pqduBKyqoQJEC2qfNg==";
    let folder = folder_with(&[
        ("mosquitto.conf", "password_file passwd\nacl_file acl"),
        ("passwd", &format!("ada:{hash}")),
        (
            "acl",
            &format!("user ada\ntopic read own\nuser {}\ntopic deny a", "x".repeat(600)),
        ),
    ]);
    let moved = folder.path().join("moved");
    let mut output = MigrationOutput::create(&moved).unwrap();
    migrate::mosquitto(&folder.path().join("mosquitto.conf"), &mut output).unwrap();
    output.finish().unwrap();

    let files = read_and_check(&moved).await.unwrap();
    assert!(files.migrated_chains.contains("global"));
    assert_eq!(
        files.state.chains[0].rules.as_ref().unwrap().no_match(),
        pb::Decision::Deny
    );
    assert_eq!(files.users[0].all_new().added, 1);
    // The name that is too long for rules is banned, so there are both kinds of lists.
    assert_eq!(files.lists.len(), 2);
}
