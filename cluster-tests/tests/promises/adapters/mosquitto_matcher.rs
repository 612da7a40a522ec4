//! The matcher of the Mosquitto plugin gives the same answers as a node.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;

use anyhow::Result;
use fastrand::Rng;
use portcullis_model::auth::{
    Access, AclRule, Action, ChainRules, ClientNames, ClientRules, Reason, RuleAction, RulePermission, RuleSetKey,
    RuleSetKind, subscription_list, topic_list,
};

use super::setup::ROOT;

const TOPIC_LEVELS: [&str; 8] = ["a", "a", "a", "b", "ab", "", "$SYS", "ü"];
const FILTER_LEVELS: [&str; 18] = [
    "a",
    "a",
    "b",
    "",
    "$SYS",
    "ü",
    "+",
    "+",
    "#",
    "#",
    "+a",
    "%u",
    "${username}",
    "${clientid}",
    "a${clientid}",
    "${namespace}",
    "${client_attrs.site}",
    "${unknown}",
];
const NAMES: [&str; 10] = ["a", "a", "b", "", "+", "#", "a/b", "$SYS", "#/a", "${clientid}"];
const ADA: ClientNames<'_> = ClientNames {
    username: "ada",
    client_id: "pump",
};

#[derive(Debug)]
struct Question {
    list: String,
    access: Access,
}

/// Returns `+`, `-` or `?` for each question.
fn ask_matcher(questions: &[Question]) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("match_topics");
    let source = format!("{ROOT}/cluster-tests/data/match_topics.c");
    assert!(
        Command::new("cc")
            .args(["-O2", &source, "-o"])
            .arg(&program)
            .status()?
            .success()
    );
    let mut input = String::new();
    for Question { list, access } in questions {
        let kind = match access.action {
            Action::Publish => 'p',
            Action::Receive => 'd',
            Action::Subscribe => 's',
        };
        let retain = u8::from(access.retain == Some(true));
        input += &format!("{list}\0{kind}{}{retain}{}\0", access.qos.unwrap_or(0), access.topic);
    }
    let file = folder.path().join("questions");
    fs::write(&file, input)?;
    let output = Command::new(program).stdin(File::open(file)?).output()?;
    assert!(output.status.success(), "{}", output.status);
    assert_eq!(output.stdout.len(), questions.len());
    Ok(String::from_utf8(output.stdout)?)
}

fn pick<T: Clone>(random: &mut Rng, values: &[T]) -> T {
    values[random.usize(..values.len())].clone()
}

fn path(random: &mut Rng, levels: &[&str]) -> String {
    let levels: Vec<_> = (0..random.usize(1..=3)).map(|_| pick(random, levels)).collect();
    levels.join("/")
}

fn rules(random: &mut Rng) -> Vec<AclRule> {
    let mut rules = Vec::new();
    for _ in 0..random.usize(..4) {
        rules.push(AclRule {
            permission: pick(random, &[RulePermission::Allow, RulePermission::Deny]),
            action: pick(random, &[RuleAction::Publish, RuleAction::Subscribe, RuleAction::All]),
            topic: format!("{}{}", pick(random, &["", "", "", "eq "]), path(random, &FILTER_LEVELS)),
            qos: pick(random, &[vec![], vec![], vec![0], vec![1, 2], vec![0, 1, 2]]),
            retain: pick(random, &[None, None, Some(false), Some(true)]),
        });
    }
    rules
}

fn client(random: &mut Rng) -> ClientRules {
    let group = RuleSetKey {
        chain: "global".into(),
        namespace: String::new(),
        kind: RuleSetKind::Group,
        name: "pumps".into(),
    };
    let chain = ChainRules {
        acl: rules(random),
        allows_no_match: random.bool(),
        ..ChainRules::default()
    };
    ClientRules {
        blocked: (random.u8(..30) == 0).then_some(Reason::Banned),
        is_superuser: random.u8(..20) == 0,
        own: rules(random),
        shared: vec![(group, rules(random))],
        chain: Arc::new(chain),
        namespace: pick(random, &NAMES).into(),
        attributes: [("site".into(), pick(random, &NAMES).into())].into(),
        username: random.bool().then(|| pick(random, &NAMES).into()),
        ..ClientRules::default()
    }
}

#[test]
fn random_rules_names_and_topics_get_the_answers_of_the_node() -> Result<()> {
    let seed = fastrand::u64(..);
    let random = &mut Rng::with_seed(seed);
    let mut questions = Vec::new();
    let mut expected = Vec::new();
    for _ in 0..5000 {
        let clients: Vec<_> = (0..pick(random, &[1, 1, 2, 3])).map(|_| client(random)).collect();
        let names = ClientNames {
            username: pick(random, &NAMES),
            client_id: pick(random, &NAMES),
        };
        let list = topic_list(&clients, names);
        for _ in 0..20 {
            let action = pick(random, &[Action::Publish, Action::Receive]);
            let access = Access {
                qos: Some(random.u32(..3)),
                retain: Some(random.bool()),
                ..Access::new(action, path(random, &TOPIC_LEVELS))
            };
            let is_allowed = clients
                .iter()
                .all(|rules| rules.decide(&access, names).denial.is_none());
            expected.push(match access.check() {
                Err(_) => '?',
                Ok(()) if is_allowed => '+',
                Ok(()) => '-',
            });
            questions.push(Question {
                list: list.clone(),
                access,
            });
        }
    }
    let answers = ask_matcher(&questions)?;
    for (position, answer) in answers.chars().enumerate() {
        assert_eq!(answer, expected[position], "seed {seed}: {:?}", questions[position]);
    }
    assert!(answers.matches('+').count() > 10_000 && answers.matches('-').count() > 10_000);
    Ok(())
}

#[test]
fn random_subscriptions_get_the_answers_of_the_node() -> Result<()> {
    let seed = fastrand::u64(..);
    let random = &mut Rng::with_seed(seed);
    let mut questions = Vec::new();
    let mut expected = Vec::new();
    while questions.len() < 50_000 {
        let clients: Vec<_> = (0..pick(random, &[1, 1, 2])).map(|_| client(random)).collect();
        let names = ClientNames {
            username: pick(random, &NAMES),
            client_id: pick(random, &NAMES),
        };
        let list = subscription_list(&clients, names);
        for _ in 0..20 {
            let filter =
                pick(random, &["", "", "", "$share/g/"]).to_owned() + path(random, &FILTER_LEVELS[..10]).as_str();
            let may_be_partial = random.bool();
            let access = Access {
                qos: Some(random.u32(..3)),
                retain: Some(may_be_partial),
                ..Access::new(Action::Subscribe, filter)
            };
            let allows = |rules: &ClientRules| {
                rules.decide(&access, names).denial.is_none() || may_be_partial && rules.allows_part_of(&access, names)
            };
            if access.check().is_ok() {
                expected.push(if clients.iter().all(allows) { '+' } else { '-' });
                questions.push(Question {
                    list: list.clone(),
                    access,
                });
            }
        }
    }
    let answers = ask_matcher(&questions)?;
    let mut open = 0;
    for (position, answer) in answers.chars().enumerate() {
        if answer != '?' {
            assert_eq!(answer, expected[position], "seed {seed}: {:?}", questions[position]);
        } else if !questions[position].list.contains('?') {
            open += 1;
        }
    }
    assert!(
        open < 250,
        "seed {seed}: whole lists leave {open} subscriptions to a node"
    );
    assert!(answers.matches('+').count() > 5000 && answers.matches('-').count() > 5000);
    Ok(())
}

fn publication(list: &str, topic: &str) -> Question {
    Question {
        list: list.to_owned(),
        access: Access::new(Action::Publish, topic),
    }
}

fn with_rules(rules: impl IntoIterator<Item = impl AsRef<str>>) -> [ClientRules; 1] {
    let own = rules.into_iter().map(|rule| rule.as_ref().parse().unwrap()).collect();
    [ClientRules {
        own,
        ..ClientRules::default()
    }]
}

#[test]
fn the_node_decides_beyond_the_end_of_a_long_list() -> Result<()> {
    let rules = with_rules((0..10_000).map(|number| format!("allow all topic/{number}")));
    let list = topic_list(&rules, ADA);
    assert!(list.len() < 65 << 10);
    let questions = ["topic/0", "topic/9999", "other"].map(|topic| publication(&list, topic));
    assert_eq!(ask_matcher(&questions)?, "+??");
    Ok(())
}

#[test]
fn a_name_cannot_add_a_line_and_a_cut_list_allows_nothing() -> Result<()> {
    let rules = with_rules(["deny all ${username}", "allow all open"]);
    let whole = topic_list(&rules, ADA);
    let mut questions = vec![publication(&whole, "open")];
    for username in ["x\n+7f", "x\0"] {
        questions.push(publication(
            &topic_list(&rules, ClientNames { username, ..ADA }),
            "secret",
        ));
    }
    questions.extend((0..whole.len()).map(|length| publication(&whole[..length], "open")));
    assert_eq!(ask_matcher(&questions)?.trim_end_matches('?'), "+");
    Ok(())
}
