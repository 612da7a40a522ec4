//! Tests of the readers, and of the order of rules against a model of EMQX's.

mod moves;

use portcullis_backends::acl_conf::{AclFile, Term, parse_terms};
use portcullis_model::auth::{Access, AclRule, Action, ClientNames, ClientRules};
use serde_json::{Value, json};

use super::binary_term::decode;
use super::permissions::BuiltInRules;
use super::rule_table::{RuleRow, TableSummary};
use super::{EmqxFiles, archive, emqx, hocon, mnesia};
use crate::migrate::MigrationOutput;
use crate::migrate::output::MigratedChain;

#[test]
fn the_dialect_of_hocon_is_read() {
    let text = "# note\na.b { c = 1, d: [x, \"y\\n\"\n 007] } // note\na.b.d.1 = z@host\n\"e.f\" = \"${username}\"\n\
                g = \"\"\"~\n    one \\n\n      two\n  ~\"\"\"\nh = \"\"\"a\"b\"\"\"\"\ni = 5s\na { j = true }";
    let expected = json!({"a": {"b": {"c": 1, "d": ["z@host", "y\n", "007"]}, "j": true}, "e.f": "${username}", "g": "one \\n\n  two\n", "h": "a\"b\"", "i": "5s"});
    assert_eq!(hocon::parse(text).unwrap(), expected);
}

#[test]
fn damaged_and_deeply_nested_texts_are_refused_without_their_content() {
    for (text, why) in [
        ("a = 1\nb = \"secret", "line 2: a text is not closed"),
        ("include \"other.conf\"", "`include` is not followed"),
        ("a = ${secret}", "is not replaced"),
        ("a { b = 1", "`}` is missing"),
        (&format!("a = {}", "[".repeat(100_000)), "nested deeper"),
        (&"a{".repeat(100_000), "nested deeper"),
        (&format!("{}a = 1", "a.".repeat(100_000)), "nested deeper"),
    ] {
        let error = hocon::parse(text).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("secret"), "{error}");
    }
    for (text, why) in [
        ("{allow, all}\n{deny, all}.", "line 1: `.` is missing"),
        (&"{".repeat(100_000), "nested deeper"),
        ("{a, \"b}.", "not closed"),
    ] {
        assert!(parse_terms(text).unwrap_err().to_string().contains(why), "{why}");
    }
}

#[test]
fn lengths_and_depths_of_binary_input_are_not_trusted() {
    assert_eq!(
        decode(b"\x83\x68\x02\x77\x01a\x6e\x05\x00\x00\x00\x00\x00\x01").unwrap(),
        Term::Tuple(vec![Term::Atom("a".into()), Term::Integer(1 << 32)])
    );
    let deep = [&b"\x83"[..], &b"\x68\x01".repeat(100_000)].concat();
    for (bytes, why) in [
        (&b"\x83\x6c\xff\xff\xff\xff"[..], "ends too early"),
        (b"\x83\x6d\xff\xff\xff\xff", "ends too early"),
        (&deep, "nested deeper"),
    ] {
        assert!(decode(bytes).unwrap_err().to_string().contains(why), "{why}");
    }
    let error = mnesia::read_rows(&b"\x01\x02\x03\x04cXM\x0b\xff\xff\xff\xffbWLA"[..], &mut |_, _| Ok(())).unwrap_err();
    assert!(format!("{error:#}").contains("the limit is 1 MiB"), "{error:#}");
    let mut header = tar::Header::new_gnu();
    header.set_size(1 << 40);
    header.set_cksum();
    let error = archive::read(&header.as_bytes()[..], &mut |_, _| Ok(())).unwrap_err();
    assert!(error.to_string().contains("16 GiB"), "{error}");
}

/// Moves built-in rules for all. Returns the file of the chain, the lines for names, and the list of losses.
fn migrated(rules: &str) -> (Value, Vec<Value>, Vec<String>) {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    let mut output = MigrationOutput::create(&out).unwrap();
    let columns = parse_terms(&format!("0. [{rules}].")).unwrap();
    let columns: Vec<_> = columns.into_iter().map(|parsed| parsed.term).collect();
    let row = || RuleRow::read("emqx_acl", &columns).unwrap().unwrap();
    let mut tables = TableSummary::default();
    tables.add(row());
    let mut built_in = BuiltInRules::new(tables, true, &mut output).unwrap();
    built_in.write_row(row(), &mut output).unwrap();
    let chain = MigratedChain {
        name: "global".to_owned(),
        ..built_in.finish(Default::default(), &mut output).unwrap()
    };
    output.chain(chain).unwrap();
    let losses = output.finish().unwrap().not_carried;
    let read = |name| std::fs::read_to_string(out.join(name)).unwrap_or_default();
    let names = read("name-rules.ndjson")
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    (crate::yaml::read(&read("global.yaml")).unwrap().value, names, losses)
}

#[test]
fn an_unknown_condition_drops_a_rule_that_allows_and_widens_one_that_denies() {
    let (chain, names, losses) = migrated(
        r##"{allow, {ipaddr, "127.0.0.1"}, all, ["#"]},
        {deny, {'and', [{user, "eve"}, {zone, z}]}, {publish, [{qos, 1}, {retain, true}]}, ["a/${zone}/b"]},
        {deny, {clientid, {re, "x.y"}}, subscribe, ["$SYS/#", {eq, "#"}]}"##,
    );
    assert_eq!(
        chain["rules"],
        json!(["deny subscribe $SYS/#", "deny subscribe \"eq #\""])
    );
    assert_eq!(
        names,
        [json!({"username": "eve", "rules": ["deny publish a/# qos=1 retain=true"]})]
    );
    for line in [
        "`{allow, {ipaddr",
        "`{deny, {and",
        "`deny publish a/${zone}/b",
        "`{deny, {clientid",
    ] {
        assert!(losses.iter().any(|loss| loss.contains(line)), "{line} in {losses:#?}");
    }
}

#[test]
fn no_order_of_rules_allows_more_than_the_first_match_in_emqx() {
    const WHO: [&str; 4] = ["all", "{user, \"ann\"}", "{client, \"one\"}", "{ipaddr, \"10.0.0.1\"}"];
    const TOPICS: [(&str, &[&str]); 3] = [
        ("[\"a/b\"]", &["a/b"]),
        ("[\"a/#\"]", &["a/b", "a/c"]),
        ("all", &["a/b", "a/c", "$SYS/x", "$other"]),
    ];
    let mut seed = 7_u64;
    let mut allowed = 0;
    let mut random = |below: usize| {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    for _ in 0..150 {
        let rules: Vec<_> = (0..5).map(|_| (random(2) == 0, random(4), random(3))).collect();
        let terms: Vec<_> = rules
            .iter()
            .map(|(allows, who, topics)| {
                format!(
                    "{{{}, {}, all, {}}}",
                    if *allows { "allow" } else { "deny" },
                    WHO[*who],
                    TOPICS[*topics].0
                )
            })
            .collect();
        let text = terms.join(",\n");
        let (chain, names, _) = migrated(&text);
        for client in 0..8 {
            let is = [true, client & 1 != 0, client & 2 != 0, client & 4 != 0];
            let of = |field: &str, applies: bool| {
                names
                    .iter()
                    .find(|line| applies && line.get(field).is_some())
                    .map(|line| &line["rules"])
            };
            let lists = [of("client_id", is[2]), of("username", is[1]), Some(&chain["rules"])]
                .into_iter()
                .flatten();
            let own: Vec<AclRule> = lists
                .flat_map(|list| list.as_array().into_iter().flatten())
                .map(|rule| rule.as_str().unwrap().parse().unwrap())
                .collect();
            for topic in TOPICS[2].1 {
                let before = rules
                    .iter()
                    .find(|(_, who, topics)| is[*who] && TOPICS[*topics].1.contains(topic))
                    .is_some_and(|rule| rule.0);
                let decided = ClientRules {
                    own: own.clone(),
                    ..ClientRules::default()
                }
                .decide(
                    &Access::new(Action::Publish, *topic),
                    ClientNames {
                        username: "",
                        client_id: "",
                    },
                );
                let now = decided.rule.is_some_and(|rule| rule.allows());
                assert!(before || !now, "{topic} for {is:?} after\n{text}");
                allowed += usize::from(now);
            }
        }
    }
    assert!(allowed > 500, "{allowed}");
}

#[test]
fn mutated_input_makes_no_reader_panic() {
    let row = b"\x83\x68\x03\x77\x08emqx_acl\x61\x00\x6c\x00\x00\x00\x01\x68\x03\x64\x00\x04deny\x77\x03all\x6d\x00\x00\x00\x01a\x6a";
    let table = [&b"\x01\x02\x03\x04cXM\x0b\0\0\0"[..], &[row.len() as u8], b"bWLA", row].concat();
    let texts = [
        "a.b { c = [1, \"é\\n\"], d = \"\"\"~\n  x\n  ~\"\"\" } # e",
        "{deny, {'or', [{user, <<\"é\"/utf8>>}]}, {all, [{qos, [1]}]}, [\"a/%u\", {eq, \"#\"}]}. % e",
        "a:\n  - {b: 'é', c: [1]}\n  - |\n    x\n",
    ];
    let samples = [
        &table[..],
        texts[0].as_bytes(),
        texts[1].as_bytes(),
        texts[2].as_bytes(),
    ];
    let mut seed = 1_u64;
    let mut accepted = 0;
    let mut random = |below: usize| {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    for sample in samples.into_iter().cycle().take(40_000) {
        let mut bytes = sample.to_vec();
        for _ in 0..=random(3) {
            let at = random(bytes.len());
            let other = sample[random(sample.len())];
            match random(4) {
                0 => bytes[at] = random(256) as u8,
                1 => bytes[at] = other,
                2 => bytes.insert(at, other),
                _ => drop(bytes.remove(at)),
            }
        }
        let text = String::from_utf8_lossy(&bytes);
        let results = [
            hocon::parse(&text).is_ok(),
            crate::yaml::read(&text).is_ok_and(|read| read.value.is_object()),
            AclFile::read(&text, "").is_ok_and(|file| file.possible_rules().next().is_some()),
            mnesia::read_rows(&bytes[..], &mut |table, columns| {
                RuleRow::read(table, columns).map(drop)
            })
            .is_ok(),
        ];
        accepted += usize::from(results.contains(&true));
    }
    assert!((2000..38_000).contains(&accepted), "{accepted}");
}

#[test]
fn a_listener_without_authentication_makes_both_bodies_require_tickets() {
    for (enable_authn, expected) in [(true, 0), (false, 2)] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("emqx.conf");
        let out = folder.path().join("out");
        std::fs::write(&file, format!("listeners.tcp.inner.enable_authn = {enable_authn}")).unwrap();
        let mut output = MigrationOutput::create(&out).unwrap();
        let files = EmqxFiles {
            file,
            config: None,
            acl: None,
            version: None,
            admits_anonymous: false,
            profile: None,
        };
        emqx(&files, &mut output, &|_, _| ()).unwrap();
        output.finish().unwrap();
        let lines = std::fs::read_to_string(out.join("broker.conf")).unwrap();
        assert_eq!(lines.matches("require_ticket = \"true\"").count(), expected);
        assert!(lines.contains("ticket = \"${client_attrs.portcullis}\""));
    }
}

#[test]
fn a_timeout_without_a_unit_is_carried_over_as_milliseconds() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("emqx.conf");
    let settings = r#"authorization.sources = []
        authentication = [{mechanism = password_based, backend = http, method = get, url = "http://a.test", request_timeout = 50}]"#;
    std::fs::write(&file, settings).unwrap();
    let out = folder.path().join("out");
    let mut output = MigrationOutput::create(&out).unwrap();
    let files = EmqxFiles {
        file,
        config: None,
        acl: None,
        version: None,
        admits_anonymous: false,
        profile: None,
    };
    emqx(&files, &mut output, &|_, _| ()).unwrap();
    output.finish().unwrap();
    let written = std::fs::read_to_string(out.join("global.yaml")).unwrap();
    assert!(written.contains("50ms"), "{written}");
}
