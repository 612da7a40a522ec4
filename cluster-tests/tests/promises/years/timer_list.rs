//! Keeps `timers.txt` complete: it must name each long duration in the code of a node.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use super::timers::TIMERS;

const LIST: &str = include_str!("timers.txt");
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../src");
/// Shorter durations pass in tests with real time.
const LONG_SECONDS: u64 = 600;

/// Reads a product such as `24 * 3600`. Each other expression counts as long.
fn is_long(value: &str) -> bool {
    let (unit, number) = value.trim_end_matches(");").split_once('(').unwrap_or_default();
    let factors = number
        .split('*')
        .map(|factor| factor.trim().replace('_', "").parse::<u64>());
    match (unit, factors.product::<Result<u64, _>>()) {
        ("Duration::from_secs" | "Duration::seconds", Ok(seconds)) => seconds >= LONG_SECONDS,
        ("Duration::from_millis", Ok(millis)) => millis >= LONG_SECONDS * 1000,
        _ => true,
    }
}

fn add_long_durations(path: &Path, found: &mut BTreeSet<String>) {
    let module = path.strip_prefix(SOURCE).unwrap().with_extension("");
    if ["cli", "client", "foreign", "tests"]
        .iter()
        .any(|name| module.ends_with(name))
    {
        return;
    }
    if path.is_dir() {
        fs::read_dir(path)
            .unwrap()
            .for_each(|entry| add_long_durations(&entry.unwrap().path(), found));
        return;
    }
    let text = fs::read_to_string(path).unwrap_or_default();
    for line in text.lines().take_while(|line| *line != "mod tests {") {
        if let Some((_, constant)) = line.split_once("const ")
            && let Some((name, value)) = constant
                .split_once(": Duration = ")
                .or(constant.split_once(": Seal = "))
            && name != "DAY"
            && is_long(value)
        {
            found.insert(format!("{} {name}", module.display()));
        }
    }
}

fn has_test(name: &str) -> bool {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let search = Command::new("grep")
        .args(["-rqF", &format!("fn {name}()"), SOURCE, tests])
        .status();
    search.unwrap().success()
}

#[test]
fn each_long_duration_of_a_node_is_listed() {
    let mut listed = BTreeSet::new();
    for line in LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (constant, timer) = line.split_once(" = ").unwrap_or((line, ""));
        let is_fired = TIMERS.iter().any(|(known, _)| format!("{known:?}") == timer);
        assert!(timer.is_empty() || is_fired || has_test(timer), "{line}");
        listed.insert(constant.to_owned());
    }
    let mut found = BTreeSet::new();
    add_long_durations(Path::new(SOURCE), &mut found);
    let differences: Vec<_> = found.symmetric_difference(&listed).collect();
    assert!(
        differences.is_empty(),
        "add these to timers.txt, or remove them: {differences:#?}"
    );
}
