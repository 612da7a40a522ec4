//! The groups and the tenant of a proxy's visitor: whether one of the groups is demanded, and the headers for the application.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use portcullis_model::auth::{ClientIdentity, RequestedNamespace};

pub(super) const GROUPS_HEADER: &str = "remote-groups";
pub(super) const TENANT_HEADER: &str = "remote-tenant";
/// nginx fails a request if the head of our response has more than 4 KiB.
const MAX_HEADER_BYTES: usize = 2048;
/// A list without items (RFC 9110 §5.6.1.2). For an empty value, Caddy 2.10 would pass on the header of the visitor.
const EMPTY_LIST: &str = ",";
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The value of [`TENANT_HEADER`].
pub(super) fn tenant_header(identity: &ClientIdentity, namespace_of_key: Option<&str>) -> String {
    const IN_TENANT: &AsciiSet = &ESCAPED.add(b',');
    let namespace = namespace_of(identity, namespace_of_key);
    if namespace.is_empty() {
        return EMPTY_LIST.to_owned();
    }
    utf8_percent_encode(&namespace, IN_TENANT).to_string()
}

fn namespace_of(identity: &ClientIdentity, namespace_of_key: Option<&str>) -> String {
    let requested = RequestedNamespace {
        name: namespace_of_key.unwrap_or_default().to_owned(),
        is_from_key: namespace_of_key.is_some(),
    };
    identity.namespace(&requested).to_owned()
}

/// A proxy admits only the members of one of these groups. An empty list admits no visitor.
pub(super) struct DemandedGroups(Vec<String>);

impl DemandedGroups {
    /// Reads names with commas between them.
    pub(super) fn parse(text: &str) -> Self {
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        Self(names.map(str::to_owned).collect())
    }
}

/// The groups of a visitor, as the proxy and its application know them.
pub(super) struct VisitorGroups(Vec<String>);

impl VisitorGroups {
    /// A tenant chooses the names of its groups. So they begin with its namespace, unless the key of the proxy is limited to that.
    pub(super) fn of(identity: &ClientIdentity, namespace_of_key: Option<&str>) -> Self {
        let namespace = namespace_of(identity, namespace_of_key);
        let groups = identity.groups();
        if namespace == namespace_of_key.unwrap_or_default() {
            return Self(groups);
        }
        Self(groups.iter().map(|group| format!("{namespace}:{group}")).collect())
    }

    /// The error is for operators. The demanded groups move to the front, so that the header always has them.
    pub(super) fn require(&mut self, demanded: &DemandedGroups) -> Result<(), String> {
        let DemandedGroups(demanded) = demanded;
        if self.0.iter().any(|group| demanded.contains(group)) {
            self.0.sort_by_key(|group| !demanded.contains(group));
            return Ok(());
        }
        let own = if self.0.is_empty() {
            "no group".to_owned()
        } else {
            format!("`{}`", self.0.join("`, `"))
        };
        Err(format!(
            "the proxy demands the group `{}`, and the user is in {own}",
            demanded.join("` or `")
        ))
    }

    /// The value of [`GROUPS_HEADER`]: as many percent-encoded names as fit, with commas between them.
    pub(super) fn header(&self) -> String {
        let mut names = Vec::new();
        let mut bytes = 0;
        for group in &self.0 {
            let name = utf8_percent_encode(group, ESCAPED).to_string();
            bytes += name.len() + 1;
            if bytes > MAX_HEADER_BYTES {
                break;
            }
            names.push(name);
        }
        if names.is_empty() {
            return EMPTY_LIST.to_owned();
        }
        names.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups_of(attributes: &[(&str, &str)], namespace_of_key: Option<&str>) -> VisitorGroups {
        let mut identity = ClientIdentity::default();
        for (name, value) in attributes {
            identity.client_attrs.insert((*name).to_owned(), (*value).to_owned());
        }
        VisitorGroups::of(&identity, namespace_of_key)
    }

    #[test]
    fn a_tenant_cannot_name_its_group_like_the_demanded_one() {
        let tenant = [("groups", "staff"), ("tns", "acme")];
        let is_admitted = |demanded, key| {
            groups_of(&tenant, key)
                .require(&DemandedGroups::parse(demanded))
                .is_ok()
        };
        assert!(!is_admitted("staff", None));
        assert!(is_admitted("other, acme:staff", None));
        assert!(is_admitted("staff", Some("acme")));
    }

    #[test]
    fn a_demand_without_names_admits_no_visitor() {
        for demanded in ["", " ", ","] {
            let mut groups = groups_of(&[("groups", "staff")], None);
            assert!(groups.require(&DemandedGroups::parse(demanded)).is_err());
        }
    }

    #[test]
    fn the_header_is_never_empty_or_too_long_and_has_the_demanded_group() {
        assert_eq!(groups_of(&[], None).header(), ",");
        assert_eq!(groups_of(&[("groups", "a b,ü%")], None).header(), "a%20b,%C3%BC%25");
        let many: Vec<_> = (0..1000).map(|number| format!("group-{number}")).collect();
        let mut groups = groups_of(&[("groups", &many.join(","))], None);
        groups.require(&DemandedGroups::parse("group-999")).unwrap();
        let header = groups.header();
        assert!(header.len() <= MAX_HEADER_BYTES && header.starts_with("group-999,group-0,"));
    }
}
