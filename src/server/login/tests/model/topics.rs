//! What `docs/rules.md` says of wildcards. The model tries sample topics, and does not compare filters as the product does.

/// Whether a topic without wildcards matches a filter.
fn matches(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        match levels.next() {
            _ if wanted == "#" => return true,
            Some(level) if wanted == "+" || wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// The topics of `asked` with up to three levels, made of the levels of both filters and one that neither has.
fn samples(asked: &str, rule: &str) -> Vec<String> {
    if !asked.contains(['+', '#']) {
        return vec![asked.to_owned()];
    }
    let mut words: Vec<_> = asked.split('/').chain(rule.split('/')).chain(["other"]).collect();
    words.retain(|word| !["+", "#"].contains(word));
    let mut all = Vec::new();
    for first in &words {
        all.push((*first).to_owned());
        for second in &words {
            all.extend([format!("{first}/{second}"), format!("{first}/{second}/other")]);
        }
    }
    all.retain(|topic| matches(asked, topic));
    all
}

/// A rule that allows must cover all that is asked for. A rule that denies needs one topic in common.
pub(super) fn decides(allows: bool, rule: &str, asked: &str) -> bool {
    let samples = samples(asked, rule);
    let is_match = |topic: &String| matches(rule, topic);
    if allows {
        samples.iter().all(is_match)
    } else {
        samples.iter().any(is_match)
    }
}
