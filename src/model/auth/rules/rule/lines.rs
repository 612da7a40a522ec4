//! Reads a text with one rule in each line, and names the rule files of other programs.

use super::AclRule;
use crate::text::{lines, other_syntax};

/// The words that begin the lines of Mosquitto's `acl_file` and VerneMQ's `vmq.acl`.
const ACL_FILE_WORDS: [&str; 3] = ["topic ", "pattern ", "user "];

impl AclRule {
    /// Skips empty lines and comments. The error names the first invalid line.
    pub fn parse_lines(text: &str) -> Result<Vec<Self>, String> {
        let is_comment = |line: &str| line.starts_with(['#', ';', '%']) || line.starts_with("//");
        let mut rules = Vec::new();
        for (index, line) in lines(text).map(str::trim).enumerate() {
            if line.is_empty() || is_comment(line) {
                continue;
            }
            let rule = parse_line(line).map_err(|why| format!("line {}: {why}", index + 1))?;
            rules.push(rule);
        }
        Ok(rules)
    }
}

fn parse_line(line: &str) -> Result<AclRule, String> {
    line.parse().map_err(|why| match other_format(line) {
        Some(format) => format!("this is {format}; write each rule as one line such as `deny subscribe $SYS/#`"),
        None => why,
    })
}

fn other_format(line: &str) -> Option<String> {
    if let Some(syntax) = other_syntax(line) {
        Some(syntax.to_string())
    } else if ACL_FILE_WORDS.iter().any(|word| line.starts_with(word)) {
        Some("the syntax of Mosquitto's `acl_file`".to_owned())
    } else {
        line.starts_with(['[', '{']).then(|| "JSON".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::AclRule;

    #[test]
    fn comments_letter_case_and_line_ends_do_not_matter() {
        let clean = [
            "deny all #",
            "allow publish \"Hall // 2\" qos=1 retain=false",
            "allow all A/#",
        ];
        let text = "\u{feff}# Doors\n\n  Deny\tALL # # for now\n// Halls\n\
            allow Publish \"Hall // 2\" QoS=1 retain=FALSE # the \"new\" one\nallow all A/# // all\n";
        for end in ["\n", "\r\n", "\r"] {
            let rules = AclRule::parse_lines(&text.replace('\n', end)).unwrap();
            assert_eq!(rules.iter().map(ToString::to_string).collect::<Vec<_>>(), clean);
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, expected) in [
            ("# a\ndeny all secret/ #", "line 2: only `qos=`"),
            ("deny all secret/ # all of it", "line 1: only `qos=`"),
            ("deny all secret #", "line 1: only `qos=`"),
            ("deny all secret # qos=1", "line 1: only `qos=`"),
            ("deny all\u{200b} a", "action"),
            (
                "%% EMQX\n{deny, all, subscribe, [\"$SYS/#\"]}.",
                "line 2: this is Erlang terms (the syntax of `acl.conf`)",
            ),
            ("authorization {\n  no_match = deny\n}", "HOCON"),
            ("user ann\ntopic read a/#", "Mosquitto"),
            ("[{\"permission\": \"allow\"}]", "JSON"),
        ] {
            let why = AclRule::parse_lines(text).unwrap_err();
            assert!(why.contains(expected), "{text}: {why}");
        }
        assert!("deny all a # b\nallow all c".parse::<AclRule>().is_err());
    }
}
