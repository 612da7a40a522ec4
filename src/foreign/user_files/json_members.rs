//! Finds the list of users among the members of a JSON object such as `{"count": 2, "users": […]}`.

use serde::de::IgnoredAny;

use super::choices::ColumnChoices;
use super::json::{begins_with_name, begins_with_user};

pub(super) struct FoundList<'a> {
    pub(super) member: JsonMember<'a>,
    pub(super) is_first_member: bool,
}

/// `content` can end anywhere. Returns `None` if the object is a user itself, or has no list that can have users.
pub(super) fn list_of_users<'a>(content: &'a str, choices: &ColumnChoices) -> Option<FoundList<'a>> {
    let first = JsonMember::read(content.strip_prefix('{')?)?;
    let members: Vec<_> = std::iter::successors(Some(first), JsonMember::following).collect();
    let is_user = begins_with_user(content, choices) || begins_with_name(content, choices);
    let has_users = |list: &str| begins_with_user(list, choices);
    let has_names = |list: &str| begins_with_name(list, choices);
    let find = |is_wanted: &dyn Fn(&str, &str) -> bool| {
        let mut members = members.iter();
        members.position(|member| member.objects().is_some_and(|list| is_wanted(&member.name, list)))
    };
    let is_users = |name: &str| name.eq_ignore_ascii_case("users");

    let position = find(&|name, list| is_users(name) && (has_users(list) || choices.passwords_are_optional))
        .or_else(|| find(&|_, list| begins_with_user(list, &ColumnChoices::default())))
        .or_else(|| find(&|name, _| is_users(name)))
        .or_else(|| find(&|_, list| !is_user && (has_users(list) || has_names(list))))
        // The first member need not show that it has users.
        .or_else(|| find(&|name, _| !is_user && name != "acl").filter(|position| *position == 0))?;
    Some(FoundList {
        member: members.into_iter().nth(position)?,
        is_first_member: position == 0,
    })
}

/// A member of a JSON object whose end may be cut off.
pub(super) struct JsonMember<'a> {
    pub(super) name: String,
    /// The whole text from the value on.
    pub(super) from_value: &'a str,
}

impl<'a> JsonMember<'a> {
    /// Reads the member that a text begins with.
    fn read(text: &'a str) -> Option<Self> {
        let mut names = serde_json::Deserializer::from_str(text).into_iter::<String>();
        let name = names.next()?.ok()?;
        let after_colon = text.get(names.byte_offset()..)?.trim_start().strip_prefix(':')?;
        Some(Self {
            name,
            from_value: after_colon.trim_start(),
        })
    }

    fn following(&self) -> Option<Self> {
        let mut values = serde_json::Deserializer::from_str(self.from_value).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let after_value = self.from_value.get(values.byte_offset()..)?;
        Self::read(after_value.trim_start().strip_prefix(',')?)
    }

    /// The text from the first element on, if the value is a list of objects or an empty one.
    fn objects(&self) -> Option<&'a str> {
        let elements = self.from_value.strip_prefix('[')?.trim_start();
        elements.starts_with(['{', ']']).then_some(elements)
    }
}
