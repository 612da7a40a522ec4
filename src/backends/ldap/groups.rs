//! Turns the DNs in `memberOf` into the groups of a client.

use super::query::unescape;

/// The names of the groups below `base`, in alphabetical order, because the values of an attribute have none.
pub(super) fn groups_below(base: &str, group_dns: &[&str]) -> Vec<String> {
    let base = comparable(&split_dn(base));
    let mut groups = Vec::new();
    for dn in group_dns {
        if let Some((own, parents)) = split_dn(dn).split_first()
            && comparable(parents).ends_with(&base)
            && let Some((_, name)) = own.split_once('=')
        {
            groups.push(unescape(name));
        }
    }

    groups.sort();
    groups.dedup();
    groups
}

/// Splits a DN at the commas that are not escaped.
fn split_dn(dn: &str) -> Vec<&str> {
    let mut is_escaped = false;
    let is_separator = move |letter: char| {
        let separates = letter == ',' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        separates
    };
    dn.split(is_separator).collect()
}

fn comparable(parts: &[&str]) -> Vec<String> {
    parts.iter().map(|part| unescape(part.trim()).to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_groups_below_the_base_count() {
        let dns = [
            "CN=Meters,OU=Groups,DC=Test",
            r"cn=Caf\C3\A9,ou=north,ou=groups,dc=test",
            "cn=admins,ou=clubs,dc=test",
            r"cn=admins,ou=x\,ou=groups,dc=test",
            r"cn=x\,admins,ou=groups,dc=test",
            "ou=groups,dc=test",
        ];
        assert_eq!(groups_below("ou=groups, dc=test", &dns), ["Café", "Meters", "x,admins"]);
    }
}
