//! What rules match, and how they are written.

use super::Action::{Publish, Receive, Subscribe};
use super::*;
use crate::auth::ClientRules;

const ANN: ClientNames<'_> = ClientNames {
    username: "ann",
    client_id: "c1",
};

fn rule(text: &str) -> AclRule {
    text.parse().unwrap()
}

#[test]
fn a_rule_matches_by_action_and_topic() {
    for (text, action, topic, expected) in [
        ("allow publish a/#", Publish, "a/b", true),
        ("allow publish a/#", Subscribe, "a/b", false),
        ("allow subscribe a/#", Publish, "a/b", false),
        ("allow all ${username}/x-${clientid}", Publish, "ann/x-c1", true),
        ("allow all ${username}", Publish, "${username}", false),
        ("deny publish devices/%u/config", Publish, "devices/ann/config", true),
        ("deny publish devices/%u/config", Publish, "devices/bob/config", false),
        ("allow all %c/%u/#", Subscribe, "c1/ann/+", true),
        ("allow all %u", Publish, "%u", false),
        (r#"allow all "eq a/%u""#, Publish, "a/%u", true),
        ("allow all a/+", Subscribe, "a/#", false),
        ("deny all a/secret", Subscribe, "a/#", true),
        ("allow all a/#", Subscribe, "$share/group/a/+", true),
        ("allow all #", Subscribe, "$share/group/$SYS/#", false),
        ("allow all a/#", Publish, "$share/group/a/b", false),
        (r#"deny all "eq a/#""#, Subscribe, "a/#", true),
        (r#"deny all "eq a/#""#, Subscribe, "a/b", false),
        (r#"deny all "eq a/#""#, Receive, "a/b", false),
        (r#"allow all "eq a/#""#, Receive, "a/b", true),
        ("allow subscribe a qos=1", Receive, "a", true),
        ("deny subscribe a qos=2", Receive, "a", false),
        ("deny all #", Publish, "$aws/things/a", false),
        ("deny all $everything", Publish, "$aws/things/a", true),
        ("deny all $everything", Subscribe, "$share/group/$SYS/#", true),
        ("deny all $everything", Publish, "$response", true),
        ("deny publish $everything", Subscribe, "a", false),
        ("deny all $topics", Receive, "$SYS/uptime", true),
        ("deny all $topics", Publish, "$response", false),
    ] {
        assert_eq!(
            rule(text).matches(&Access::new(action, topic), ANN.into()),
            expected,
            "{text}: {action:?} {topic}"
        );
    }
}

#[test]
fn a_tenant_gets_no_topic_outside_its_namespace_by_a_name() {
    for (text, topic, expected) in [
        ("allow all status/${username}", "status/ann", false),
        ("allow all %u/${namespace}", "ann/acme", false),
        ("allow all ${client_attrs.site}/#", "east/a", false),
        ("allow all ${namespace}-${username}", "acme-ann", false),
        ("allow all ${namespace}:${username}", "acme:ann", true),
        ("allow all ${namespace}/${username}", "acme/ann", true),
        ("allow all by-id/${clientid}", "by-id/c1", true),
        ("deny all status/${username}", "status/ann", true),
    ] {
        let attributes = [("site".to_owned(), "east".to_owned())].into();
        let shared = Placeholders {
            names: ANN,
            namespace: "acme",
            attributes: &attributes,
            is_confined: false,
        };
        let confined = Placeholders {
            is_confined: true,
            ..shared
        };
        let access = Access::new(Publish, topic);
        assert!(rule(text).matches(&access, shared), "{text}");
        assert_eq!(rule(text).matches(&access, confined), expected, "{text}");
        assert_eq!(rule(text).filter(confined).is_some(), expected, "{text}");
    }
}

#[test]
fn a_rule_that_only_resembles_a_wide_denial_is_refused() {
    for text in [
        "deny all $everything/#",
        "deny all $Everything",
        "deny all $topics/+",
        "allow all $everything",
    ] {
        assert!(text.parse::<AclRule>().is_err(), "{text}");
    }
}

#[test]
fn an_unknown_qos_or_retain_flag_never_allows_more() {
    for (text, qos, retain, expected) in [
        ("allow all a qos=0,1 retain=false", Some(1), Some(false), true),
        ("allow all a qos=0,1", Some(2), None, false),
        ("allow all a retain=false", None, Some(true), false),
        ("allow all a qos=0,1", None, None, false),
        ("allow all a retain=false", None, None, false),
        ("allow all a qos=0,1,2", None, None, true),
        ("deny all a qos=2 retain=true", None, None, true),
    ] {
        let access = Access {
            qos,
            retain,
            ..Access::new(Publish, "a")
        };
        assert_eq!(rule(text).matches(&access, ANN.into()), expected, "{text}");
    }
}

#[test]
fn a_client_cannot_extend_or_escape_a_rule_by_its_name() {
    for (client_id, topic) in [
        ("#", "bob/x"),
        ("+", "bob/x"),
        ("bob/x", "bob/x"),
        ("$SYS", "$SYS/x"),
        ("", "/x"),
    ] {
        let access = Access::new(Publish, topic);
        let names = ClientNames { client_id, ..ANN };
        for filter in ["${clientid}/#", "%c/#"] {
            let matches = |permission| rule(&format!("{permission} all {filter}")).matches(&access, names.into());
            assert!(!matches("allow") && matches("deny"), "{filter} {client_id}");
        }
    }
}

#[test]
fn an_unknown_placeholder_of_a_backend_only_denies() {
    for (text, expected) in [("allow all a", None), ("deny all a", Some("a/+"))] {
        let rule = AclRule {
            topic: "a/${zone}".into(),
            ..rule(text)
        };
        assert_eq!(rule.filter(ANN).as_deref(), expected);
    }
}

#[test]
fn a_rule_is_printed_as_it_is_written() {
    for text in [
        "allow all a/#",
        "deny publish a qos=0,2 retain=true",
        r#"deny all "a \"b\" qos=1" qos=0"#,
        "allow all %u/%c/#",
        "allow all $SYS/$users/men's/50%/caf%c3%a9/{a}/a>b",
        r#"allow all "eq geo/52.5,13.4/*""#,
    ] {
        assert_eq!(rule(text).to_string(), text);
    }
}

#[test]
fn mistakes_in_a_rule_are_named() {
    for (text, expected) in [
        ("allow a/#", "such as"),
        ("permit all a", "permission"),
        ("allow read a", "action"),
        ("allow all a/#/b", "last level"),
        ("allow all a qos=3", "`qos`"),
        ("deny all a qso=1", "can follow"),
        ("deny all \"a", "quotes"),
        ("deny all ${user}", "placeholders"),
        ("deny all $share/g/a", "without"),
        ("deny all a/$username/b", "`${username}`"),
        ("deny all a/x-$clientId", "`${clientid}`"),
        ("deny all a/{{username}}", "`${username}`"),
        ("deny all a/<client_id>", "`${clientid}`"),
        ("deny all a/{0}", "`${username}`"),
        ("deny all a/%U", "`${username}`"),
        ("deny all a/dev-%u", "whole level"),
        ("deny all %c_state", "whole level"),
        ("deny all 'a/b'", "quotes"),
        ("deny all 'a/#'", "quotes"),
        ("deny all a/'%u'/b", "quotes"),
        ("deny all a/b;", "`;`"),
        ("deny all a/\u{200b}b", "invisible"),
        ("deny all a/*", "wildcards"),
        ("deny all a.>", "wildcards"),
        ("deny all a/b,a/c", "one rule for each"),
        ("deny all a/#,b/#", "one rule for each"),
    ] {
        let why = text.parse::<AclRule>().unwrap_err();
        assert!(why.contains(expected), "{text}: {why}");
    }
}

#[test]
fn a_wide_subscription_needs_a_permitted_part_that_deliveries_can_enforce() {
    for (rules, filter, expected) in [
        ("allow subscribe plant/north/#", "#", true),
        ("allow subscribe plant/north/#", "plant/+/level", true),
        ("allow subscribe plant/north/#", "plant/south/#", false),
        ("allow subscribe plant/north/#", "$share/g/#", false),
        ("allow publish plant/north/#", "#", false),
        ("allow all $SYS/#", "#", false),
        ("deny all a/secret; allow all a/#", "a/#", true),
        ("deny all a/#; allow all a/b", "a/+", false),
        ("allow all a/b; deny all #", "a/+", true),
        (r#"deny all "eq #"; allow all a"#, "#", false),
        (r#"deny all "eq #"; allow all a"#, "+", true),
        (r#"deny all "eq box/+/key"; allow all box/+/key"#, "+/+/key", false),
        (r#"deny all "eq box/+/key"; allow all box/+/key"#, "#", false),
        (r#"deny all "eq box/+/key"; allow all box/+/key"#, "+/7/key", true),
        ("deny all $everything; allow all $SYS/a", "$SYS/#", false),
        ("allow all a; allow all b qos=0", "#", false),
        ("allow all a; allow all b qos=1", "#", true),
        ("deny all b qos=1; allow all #", "#", false),
        ("deny all b qos=2; deny all c; allow all #", "#", true),
    ] {
        let client = ClientRules {
            own: rules.split(';').map(rule).collect(),
            ..ClientRules::default()
        };
        let subscription = Access {
            qos: Some(1),
            ..Access::new(Subscribe, filter)
        };
        assert_eq!(client.allows_part_of(&subscription, ANN), expected, "{rules}: {filter}");
    }
}

#[test]
fn a_rule_for_other_topics_is_dismissed_without_its_placeholders() {
    for text in ["allow all plant/${username}/7/#", "deny all %u/${clientid}/7/+"] {
        let access = Access::new(Publish, "plant/ann/8/x");
        assert!(rule(text).differs_in_a_level(&access, ANN.into()), "{text}");
    }
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(3000))]

    #[test]
    fn a_dismissed_rule_would_not_have_matched(
        text in r"(allow|deny) all ((a|b|\+|%u|\$\{username\}|\$\{client_attrs\.x\})/){0,2}(a|b|#)",
        filter in r"((a|b|\+)/){0,3}(a|b|#)",
        username in "a|a/b|#|",
    ) {
        let attributes = [("x".to_owned(), "b/a".to_owned())].into();
        let names = ClientNames { username: &username, ..ANN };
        let values = Placeholders { attributes: &attributes, ..names.into() };
        let rule = rule(&text);
        if rule.differs_in_a_level(&Access::new(Subscribe, &*filter), values) {
            assert!(rule.filter(values).is_none_or(|filled| !topic::overlaps(&filled, &filter)));
        }
    }
}
